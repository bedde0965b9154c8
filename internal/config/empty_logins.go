package config

import (
	"slices"
	"strings"

	"weir/internal/config/syntax"
)

// refuseEmptyLogins reports the names, secrets and lists of users that the text has, but empty. An
// unset variable or a failed command leaves such values, and the server would take them to mean
// that no login is needed. It looks at the text, because a Config does not tell an empty value from
// a missing one.
func (d *decoder) refuseEmptyLogins(root *block) {
	c := d.cfg
	// Without users, verify_and_map admits every certificate.
	ofClients := c.namesClients() || (c.TLS.asksCertificate() && !c.TLS.namesPeers())
	d.refuseKeylessInclude(&value{Pos: Pos{File: c.File}, Fields: root}, ofClients)
	d.refuseEmptyValues(blockTop, root, "operator", "trusted_keys")
	for _, f := range blocksOf(blockTop, root, "authorization") {
		d.refuseEmptyLogin(blockAuthorization, f.Value.Fields, c.needsNoPassword)
		d.refuseNoUsers(blockAuthorization, f.Value.Fields)
		d.refuseEmptyBlock(f, ofClients)
	}
	if !ofClients {
		d.refuseEmptyValues(blockTop, root, "accounts")
	}
	for _, f := range blocksOf(blockTop, root, "accounts") {
		d.refuseEmptyBlock(f, ofClients)
		for _, account := range f.Value.Fields.Fields {
			if account.Used || account.Value.Kind != syntax.KindBlock {
				continue
			}
			d.refuseEmptyUsers(blockAccount, account.Value.Fields, c.needsNoPassword)
			d.refuseNoUsers(blockAccount, account.Value.Fields)
			d.refuseKeylessInclude(account.Value, ofClients)
		}
	}
	d.refuseEmptyListenerLogins(root, ofClients)
}

// refuseEmptyListenerLogins checks the blocks of the other ports. Leaf nodes, WebSocket and MQTT
// fall back on the logins of clients.
func (d *decoder) refuseEmptyListenerLogins(root *block, ofClients bool) {
	c := d.cfg
	for _, p := range c.sidePorts() {
		for _, listener := range blocksOf(blockTop, root, p.block) {
			d.refuseKeylessInclude(listener.Value, ofClients || p.hasLogin() || !p.isEnabled)
		}
	}
	for _, l := range []struct {
		name, kind string
		hasLogin   bool
		certifies  bool // certificates name the users, who then need no password
	}{
		{blockCluster, blockAuthorization, c.Cluster.Authorization.hasSingle(), c.Cluster.TLS.namesPeers()},
		{blockGateway, blockAuthorization, c.Gateway.Authorization.hasSingle(), c.Gateway.TLS.namesPeers()},
		{blockLeafNodes, blockLeafAuth, ofClients || c.LeafNodes.Authorization.HasUsers(), c.LeafNodes.TLS.namesPeers()},
		{blockWebSocket, blockListenerAuthorization, ofClients || c.WebSocket.Authorization.hasSingle(), false},
		{blockMQTT, blockListenerAuthorization, ofClients || c.MQTT.Authorization.hasSingle(), false},
	} {
		for _, listener := range blocksOf(blockTop, root, l.name) {
			for _, f := range blocksOf(l.name, listener.Value.Fields, "authorization") {
				d.refuseEmptyLogin(l.kind, f.Value.Fields, func(string) bool { return l.certifies })
				d.refuseEmptyValues(l.kind, f.Value.Fields, "users")
				d.refuseEmptyBlock(f, l.hasLogin)
			}
		}
	}
}

// refuseEmptyLogin checks an authorization block or a user. needsNoPassword says which users may
// have an empty password.
func (d *decoder) refuseEmptyLogin(kind string, b *block, needsNoPassword func(user string) bool) {
	hasNKey := len(fieldsNamed(kind, b, "nkey")) > 0
	if !hasNKey {
		d.refuseEmptyValues(kind, b, "user", "token")
	}
	user := ""
	for _, f := range fieldsNamed(kind, b, "user") {
		user = f.Value.Text
	}
	meantSo := hasNKey || (user != "" && needsNoPassword(user))
	if !meantSo {
		d.refuseEmptyValues(kind, b, "pass")
	}
	d.refuseEmptyUsers(kind, b, needsNoPassword)
}

// refuseNoUsers reports an empty list of users for clients, unless other users remain. The list
// then admits no one.
func (d *decoder) refuseNoUsers(kind string, b *block) {
	if !d.cfg.namesClients() {
		d.refuseEmptyValues(kind, b, "users")
	}
}

// refuseEmptyUsers checks each user in the list of a block.
func (d *decoder) refuseEmptyUsers(kind string, b *block, needsNoPassword func(user string) bool) {
	for _, f := range fieldsNamed(kind, b, "users") {
		for _, user := range f.Value.List {
			if user.Kind == syntax.KindBlock {
				d.refuseEmptyLogin(blockUser, user.Fields, needsNoPassword)
				d.refuseKeylessInclude(user, len(fieldsNamed(blockUser, user.Fields, "pass", "nkey")) > 0)
			}
		}
	}
}

// refuseEmptyValues reports each of the keys whose value is an empty string, an empty list, or the
// null of a generated file, which would otherwise be the password "null".
func (d *decoder) refuseEmptyValues(kind string, b *block, keys ...string) {
	for _, f := range fieldsNamed(kind, b, keys...) {
		v := f.Value
		hasNoText := v.Kind == syntax.KindString && (v.Text == "" || v.Null)
		isEmpty := hasNoText || (v.Kind == syntax.KindList && len(v.List) == 0)
		switch {
		case isEmpty && v.Variable != "":
			d.faults.Addf(v.Pos, "key %q must not be empty; set the variable $%s, or remove the key", f.Key, v.Variable)
		case isEmpty:
			d.faults.Addf(v.Pos, "key %q must not be empty; give it a value, or remove the key", f.Key)
		}
	}
}

// refuseEmptyBlock reports a block for logins that is empty or includes an empty file, unless a
// login is needed anyway.
func (d *decoder) refuseEmptyBlock(f *field, hasLogin bool) {
	b := f.Value.Fields
	if !hasLogin && len(b.Fields) == 0 && b.KeylessFile == "" {
		d.faults.Addf(f.Pos, "block %q must not be empty; add a login, or remove the block", f.Key)
	}
	d.refuseKeylessInclude(f.Value, hasLogin)
}

// refuseKeylessInclude reports an included file without keys where a login is missing.
func (d *decoder) refuseKeylessInclude(v *value, hasLogin bool) {
	if file := v.Fields.KeylessFile; file != "" && !hasLogin {
		d.faults.Addf(v.Pos, "the included file %s has no keys; add a login to it, or remove the include", file)
	}
}

// fieldsNamed returns the fields of a block that have one of the keys, under any of its names.
func fieldsNamed(kind string, b *block, keys ...string) (fields []*field) {
	for _, f := range b.Fields {
		if slices.Contains(keys, canonicalNames[kind][strings.ToLower(f.Key)]) {
			fields = append(fields, f)
		}
	}
	return fields
}

// blocksOf is fieldsNamed for values that are blocks.
func blocksOf(kind string, b *block, key string) []*field {
	return slices.DeleteFunc(fieldsNamed(kind, b, key), func(f *field) bool { return f.Value.Kind != syntax.KindBlock })
}
