package config

import (
	"crypto/x509"
	"net/url"
	"slices"
	"strings"
	"time"

	"weir/internal/config/syntax"
)

const (
	minLameDuck = 30 * time.Second
	// A payload above advisedMaxPayload works, but is a sign of misuse.
	advisedMaxPayload = 8 << 20
	// maxPayload is the most that max_payload may be: frames between servers have
	// room for it.
	maxPayload = 64 << 20
)

// validator looks for values that do not fit together.
type validator struct {
	faults Errors
	cfg    *Config
}

// Validate reports every fault of c as an [Errors]. Load, Parse and New call it.
func (c *Config) Validate() error {
	v := &validator{cfg: c}
	v.server()
	v.tls()
	v.authorization()
	v.callout()
	v.accounts()
	v.references()
	v.operator()
	v.imports()
	v.cluster()
	v.websocket()
	v.mqtt()
	v.console()
	v.backups()
	v.streams()
	v.gateway()
	v.leafNodes()
	return v.faults.Err()
}

// advice returns the warnings about values that are valid but should be changed.
func (c *Config) advice() (warnings Errors) {
	if c.Limits.MaxPayload > advisedMaxPayload {
		warnings.Addf(c.keyPos[blockTop+" max_payload"], "max_payload is above 8MB; large messages are better stored elsewhere and referred to")
	}
	if streams := c.JetStream.Streams; len(streams) > 0 && !c.JetStream.Enabled {
		warnings.Addf(streams[0].pos, "this server creates no streams or buckets, because its JetStream is off")
	}
	if a := c.Authorization.Callout; a != nil && !slices.ContainsFunc(a.Users, c.hasUser) {
		warnings.Addf(c.keyPos[blockCallout+" auth_users"],
			"none of the auth_users is a user of this server, so the service has to log in to another one")
	}
	for _, b := range []struct{ name, user string }{{blockTop, c.NoAuthUser}, {blockWebSocket, c.WebSocket.NoAuthUser}, {blockMQTT, c.MQTT.NoAuthUser}} {
		if u := c.User(b.user); b.user != "" && u != nil && IsHashed(u.Password) {
			warnings.Addf(c.keyPos[b.name+" no_auth_user"], "no_auth_user %q has a hashed password, so clients without credentials are refused", b.user)
		}
	}
	for _, b := range []struct {
		name  string
		tls   *TLS
		login *Authorization
		dials bool
	}{{blockCluster, c.Cluster.TLS, &c.Cluster.Authorization, true}, {blockGateway, c.Gateway.TLS, &c.Gateway.Authorization, c.Gateway.dialsWithOwnTLS()}} {
		if b.tls == nil {
			continue
		}
		lacksClientAuth := len(b.tls.Certificates) > 0 && !b.tls.allows(x509.ExtKeyUsageClientAuth)
		if b.dials && lacksClientAuth {
			warnings.Addf(c.keyPos[b.name+" tls"],
				"the certificate of %s.tls lacks the extended key usage clientAuth, so other servers refuse this server's connections", b.name)
		}
		checksName := b.tls.VerifyKnownURLs || b.login.Username != ""
		if b.tls.VerifyAndMap && !checksName {
			warnings.Addf(c.keyPos[b.name+" tls"],
				"%s.tls has verify_and_map, but %s.authorization names no user: every server whose certificate the ca_file signed may connect", b.name, b.name)
		}
	}
	c.peerAdvice(&warnings)
	c.seedAdvice(&warnings)
	c.certificateAdvice(&warnings)
	c.backupAdvice(&warnings)
	return warnings
}

// faultf reports a fault at the position of a block's key, if the file has that key. keys may list
// several keys separated by spaces; the first one that the file has is used.
func (v *validator) faultf(block, keys, format string, args ...any) {
	key, others, _ := strings.Cut(keys, " ")
	if _, ok := v.cfg.keyPos[block+" "+key]; !ok && others != "" {
		v.faultf(block, others, format, args...)
		return
	}
	if v.cfg.secretKeys[block+" "+key] {
		for i := range args {
			args[i] = syntax.Hidden{}
		}
	}
	v.faults.Addf(v.cfg.keyPos[block+" "+key], format, args...)
}

func (v *validator) server() {
	c := v.cfg
	if strings.ContainsAny(c.ServerName, " \t\r\n") {
		v.faultf(blockTop, "server_name", "server_name %q must not contain spaces", c.ServerName)
	}
	if _, outside := c.keyPos[blockTop+" store_dir"]; outside {
		if pos, inside := c.keyPos[blockJetStream+" store_dir"]; inside {
			v.faults.Addf(pos, "store_dir stands outside of jetstream, too")
		}
	}
	if c.Limits.MaxPayload > maxPayload {
		v.faultf(blockTop, "max_payload", "max_payload (%d) must not be above %d", c.Limits.MaxPayload, maxPayload)
	}
	if int64(c.Limits.MaxPayload) > c.Limits.MaxPending {
		v.faultf(blockTop, "max_payload max_pending", "max_payload (%d) must not be above max_pending (%d)",
			c.Limits.MaxPayload, c.Limits.MaxPending)
	}
	if c.LameDuck.Duration < minLameDuck {
		v.faultf(blockTop, "lame_duck_duration", "lame_duck_duration (%s) must be at least %s",
			c.LameDuck.Duration, minLameDuck)
	} else if c.LameDuck.Grace < 0 || c.LameDuck.Grace >= c.LameDuck.Duration {
		v.faultf(blockTop, "lame_duck_grace_period",
			"lame_duck_grace_period (%s) must be from 0 to below lame_duck_duration (%s)",
			c.LameDuck.Grace, c.LameDuck.Duration)
	}
}

func (v *validator) authorization() {
	a := &v.cfg.Authorization
	at := func(text string) { v.faultf(blockTop, "authorization", "%s", text) }
	single := a.Username != "" || a.Password != ""
	switch {
	case single && a.Token != "":
		at("authorization has both a user and a token")
	case a.Username == "" && a.Password != "":
		at("authorization has a password without a user")
	case single && len(a.Users) > 0 && !a.given:
		at("authorization has both a single user and users")
	case a.Token != "" && len(a.Users) > 0 && !a.given:
		at("authorization has both a token and users")
	case (single || a.Token != "") && len(v.cfg.Accounts) > 0:
		at("authorization has a single user or a token, which excludes accounts; put the user into an account")
	}
	if a.Timeout < 0 {
		at("the authorization timeout is negative")
	}
}

// accounts reports users that are configured twice.
func (v *validator) accounts() {
	owner := map[string]string{}
	check := func(users []User, place string) {
		for _, u := range users {
			name := u.Username + u.NKey
			if other, ok := owner[name]; ok {
				v.faults.Addf(u.pos, "user %q of %s stands in %s already", name, place, other)
			}
			owner[name] = place
		}
	}
	check(v.cfg.Authorization.Users, "authorization")
	for _, a := range v.cfg.Accounts {
		check(a.Users, "account "+a.Name)
	}
}

// references looks for names that refer to nothing.
func (v *validator) references() {
	c := v.cfg
	if c.NoAuthUser != "" && !c.hasUser(c.NoAuthUser) && !c.Operator.Enabled() {
		v.faultf(blockTop, "no_auth_user", "no_auth_user %q is no user of authorization or of an account", c.NoAuthUser)
	}
	system := c.account(c.SystemAccount)
	if c.SystemAccount == GlobalAccount {
		v.faultf(blockTop, "system_account", "system_account must not be %s", GlobalAccount)
	} else if system == nil && c.SystemAccount != DefaultSystemAccount && !c.Operator.Enabled() {
		v.faultf(blockTop, "system_account", "system_account %q is not in accounts", c.SystemAccount)
	}
	if system != nil && system.JetStream != nil {
		v.faultf(blockTop, "system_account", "system_account %q must not have JetStream", c.SystemAccount)
	}
}

func (v *validator) cluster() {
	c := v.cfg
	if !c.Cluster.Enabled() {
		if len(c.Cluster.Routes) > 0 {
			v.faultf(blockCluster, "routes", "routes need a cluster listener: set listen or port in cluster, or --cluster")
		}
		return
	}
	a := &c.Cluster.Authorization
	if !a.identifies(c.Cluster.TLS) {
		v.faultf(blockCluster, "authorization", "the cluster's authorization needs both user and password")
	}
	if c.Cluster.TLS == nil && slices.ContainsFunc(c.Cluster.Routes, func(r *url.URL) bool { return r.Scheme == schemeTLS }) {
		v.faultf(blockCluster, "routes", "routes with %s:// need a tls block in cluster", schemeTLS)
	}
	if !c.JetStream.Enabled {
		return
	}
	if c.ServerName == "" {
		v.faultf(blockTop, "jetstream", "jetstream cluster requires `server_name` to be set")
	}
	if c.Cluster.Name == "" {
		v.faultf(blockTop, "jetstream", "jetstream cluster requires `cluster.name` to be set")
	}
	if c.NoSystemAccount {
		v.faultf(blockTop, "no_system_account", "jetstream in a cluster needs a system account")
	}
}

// identifies reports whether servers can prove that they are the user: by its password, or by a
// certificate.
func (a *Authorization) identifies(block *TLS) bool {
	return (a.Username == "") == (a.Password == "") || (block.namesPeers() && a.Username != "")
}

func (c *Config) hasUser(name string) bool { return c.User(name) != nil }

func (c *Config) account(name string) *Account {
	for i := range c.Accounts {
		if c.Accounts[i].Name == name {
			return &c.Accounts[i]
		}
	}
	return nil
}
