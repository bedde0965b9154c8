package config

import "weir/internal/config/syntax"

// decodeAccounts reads a block that maps account names to their settings, or a plain list of names.
func decodeAccounts(d *decoder, f *field, c *Config) {
	c.Accounts = nil
	known := map[string]bool{}
	if f.Value.Kind == syntax.KindList {
		names, _ := readStrings(d, f)
		for _, name := range names {
			d.addAccount(c, known, newAccount(name), f.Value.Pos)
		}
		return
	}
	if !d.is(f, syntax.KindBlock) {
		return
	}
	for _, af := range f.Value.Fields.Fields {
		if af.Used {
			continue // the field defines a variable
		}
		a := newAccount(af.Key)
		if d.is(af, syntax.KindBlock) {
			d.account = a.Name
			accountSchema().decode(d, af.Value.Fields, &a)
			d.account = ""
		}
		d.addAccount(c, known, a, af.Pos)
	}
}

func (d *decoder) addAccount(c *Config, known map[string]bool, a Account, pos Pos) {
	if a.Name == GlobalAccount {
		d.faults.Addf(pos, "account %q is reserved", a.Name)
		return
	}
	if known[a.Name] {
		d.faults.Addf(pos, "account %q is defined twice", a.Name)
		return
	}
	known[a.Name] = true
	c.Accounts = append(c.Accounts, a)
}

func newAccount(name string) Account {
	return Account{Name: name, Limits: AccountLimits{MaxConnections: -1, MaxLeafNodes: -1, MaxSubscriptions: -1, MaxPayload: -1}}
}

func accountSchema() schema[Account] {
	return schemaOf(blockAccount, map[string]handler[Account]{
		"jetstream": decodeAccountJetStream,
		"exports":   decodeExports,
		"imports":   decodeImports,
	})
}

func decodeAccountJetStream(d *decoder, f *field, a *Account) {
	unlimited := UnlimitedJetStream()
	if f.Value.Kind == syntax.KindBlock {
		accountJetStreamSchema().decode(d, f.Value.Fields, unlimited)
		a.JetStream = unlimited
		return
	}
	if on, ok := readEnabled(d, f); ok {
		a.JetStream = nil
		if on {
			a.JetStream = unlimited
		}
	}
}

func accountJetStreamSchema() schema[AccountJetStream] {
	return schemaOf(blockAccountJetStream, map[string]handler[AccountJetStream]{
		"max_streams":  decodeAccountStreams,
		"key_value":    addStreams[AccountJetStream](readKeyValueBucket),
		"object_store": addStreams[AccountJetStream](readObjectBucket),
		// The option has no effect, because Raft traffic goes over the links between servers and
		// not through any account.
		"cluster_traffic": noEffect[AccountJetStream](readString),
	})
}
