package config

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"weir/internal/config/syntax"
	"weir/internal/protocol/subject"
)

func decodeAuthorization(d *decoder, f *field, c *Config) {
	if !d.is(f, syntax.KindBlock) {
		return
	}
	authorizationSchema().decode(d, f.Value.Fields, &c.Authorization)
	if hasKey(f.Value, blockAuthorization, "users") {
		c.Authorization.dropVariables(d, f.Value.Fields)
	}
}

// dropVariables ignores a user, password or token that stands beside users if another value refers
// to it as a variable. It also ignores a password without a user.
func (a *Authorization) dropVariables(d *decoder, b *block) {
	single := map[string]*string{"user": &a.Username, "token": &a.Token, "pass": &a.Password}
	for _, f := range b.Fields {
		if f.Used {
			if text := single[canonicalNames[blockAuthorization][strings.ToLower(f.Key)]]; text != nil {
				*text = ""
			}
		}
	}
	if a.Username == "" && a.Password != "" {
		a.Password = ""
		d.warnings.Addf(d.cfg.keyPos[blockAuthorization+" pass"], "the password beside users has no user and no effect")
	}
}

func authorizationSchema() schema[Authorization] {
	return schemaOf(blockAuthorization, map[string]handler[Authorization]{"auth_callout": decodeCallout})
}

// singleUserSchema returns the schema of an authorization block that holds only one user or token.
func singleUserSchema(block string, keys ...string) schema[Authorization] {
	some := schema[Authorization]{block, map[string]handler[Authorization]{}}
	for _, k := range append(keys, "user", "pass", "timeout") {
		some.keys[k] = authorizationSchema().keys[k]
	}
	return some
}

// IsHashed reports whether a configured password or token is a bcrypt hash. A hash that was cut
// off, or has a trailing blank, still counts as a hash, so that clients cannot send it as the
// password.
func IsHashed(password string) bool { return hashed.MatchString(password) }

var hashed = regexp.MustCompile(`^\$2[abxy]\$[0-9]{2}\$`)

func readUsers(d *decoder, f *field) ([]User, bool) {
	users, options := []User{}, schemaOf[User](blockUser, nil)
	readBlocks(d, f, func(v *value) {
		u := User{pos: v.Pos}
		before := len(d.faults)
		options.decode(d, v.Fields, &u)
		switch {
		case len(d.faults) > before:
		case u.Username == "" && u.NKey == "":
			d.faults.Addf(v.Pos, "a user needs a user or an nkey")
		case u.NKey != "" && (u.Username != "" || u.Password != ""):
			d.faults.Addf(v.Pos, "user %q: an nkey excludes user and password", u.NKey)
		}
		users = append(users, u)
	})
	return users, true
}

// ConnectionTypes are the kinds of connection that a user may be restricted to.
var ConnectionTypes = []string{
	"STANDARD", "WEBSOCKET", "LEAFNODE", "LEAFNODE_WS", "MQTT", "MQTT_WS", "IN_PROCESS",
}

func readConnectionTypes(d *decoder, f *field) ([]string, bool) {
	types, ok := readStrings(d, f)
	for i, t := range types {
		types[i] = strings.ToUpper(t)
		if !slices.Contains(ConnectionTypes, types[i]) {
			d.fault(f, "has the unknown kind %q; known are %s", t, strings.Join(ConnectionTypes, ", "))
			ok = false
		}
	}
	return types, ok
}

func readPermissions(d *decoder, f *field) (*Permissions, bool) {
	if !d.is(f, syntax.KindBlock) {
		return nil, false
	}
	p := &Permissions{}
	permissionsSchema().decode(d, f.Value.Fields, p)
	return p, true
}

func permissionsSchema() schema[Permissions] {
	return schema[Permissions]{blockPermissions, map[string]handler[Permissions]{
		"publish": func(d *decoder, f *field, p *Permissions) {
			decodeSubjects(d, f, &p.Publish, subject.Valid)
		},
		"subscribe": func(d *decoder, f *field, p *Permissions) {
			decodeSubjects(d, f, &p.Subscribe, validSubscription)
		},
		"allow_responses": decodeResponses,
	}}
}

// decodeSubjects reads a subject, a list of them, or a block with allow and deny.
func decodeSubjects(d *decoder, f *field, p *SubjectPermission, valid func(string) bool) {
	read := func(d *decoder, f *field) ([]string, bool) {
		subjects, ok := readSubjects(d, f, valid)
		for _, s := range subjects {
			d.warnOfFunction(f, s)
		}
		return subjects, ok
	}
	allowed := func(d *decoder, f *field) ([]string, bool) {
		subjects, ok := read(d, f)
		if ok && len(subjects) == 0 {
			d.warn(f, "is an empty list and allows nothing; nats-server takes it for everything")
		}
		return subjects, ok
	}
	if f.Value.Kind != syntax.KindBlock {
		if subjects, ok := allowed(d, f); ok {
			*p = SubjectPermission{Allow: subjects}
		}
		return
	}
	schema[SubjectPermission]{blockSubjects, map[string]handler[SubjectPermission]{
		"allow": put(allowed, func(p *SubjectPermission) *[]string { return &p.Allow }),
		"deny":  put(read, func(p *SubjectPermission) *[]string { return &p.Deny }),
	}}.decode(d, f.Value.Fields, p)
}

func readSubjects(d *decoder, f *field, valid func(string) bool) ([]string, bool) {
	subjects, ok := readStrings(d, f)
	for _, s := range subjects {
		if !valid(s) {
			d.fault(f, "has the invalid subject %q", s)
			ok = false
		}
	}
	return subjects, ok
}

// hasFunction reports whether a subject has a function, such as {{account-hash()}}.
func hasFunction(s string) bool { return strings.Contains(s, "{{") }

// warnOfFunction warns of a function in a subject where Weir takes it as plain text. There
// nats-server either does the same, or knows functions that Weir does not support.
func (d *decoder) warnOfFunction(f *field, s string) {
	if hasFunction(s) {
		d.warn(f, "has %q: functions are not supported here, so it is taken as written", s)
	}
}

// validSubscription accepts "subject" and "subject queue".
func validSubscription(s string) bool {
	parts := strings.Fields(s)
	if len(parts) == 2 {
		return subject.Valid(parts[0]) && subject.Valid(parts[1])
	}
	return subject.Valid(s)
}

// By default, a reply subject may be used once, within two minutes.
const (
	defaultResponses       = 1
	defaultResponseExpires = 2 * time.Minute
)

func decodeResponses(d *decoder, f *field, p *Permissions) {
	r := &ResponsePermission{MaxMsgs: defaultResponses, Expires: defaultResponseExpires}
	if f.Value.Kind == syntax.KindBool {
		p.Responses = nil
		if f.Value.Bool {
			p.Responses = r
		}
		return
	}
	if f.Value.Kind != syntax.KindBlock {
		d.fault(f, "must be a boolean or a block, not %s", syntax.Describe(f.Value))
		return
	}
	schemaOf(blockResponses, map[string]handler[ResponsePermission]{
		"expires": func(d *decoder, f *field, r *ResponsePermission) {
			if f.Value.Kind == syntax.KindInt && f.Value.Int == -1 {
				r.Expires = -1
			} else if v, ok := readDuration(d, f); ok {
				r.Expires = v
			}
		},
	}).decode(d, f.Value.Fields, r)
	if r.MaxMsgs == 0 {
		r.MaxMsgs = defaultResponses
	}
	if r.Expires == 0 {
		r.Expires = defaultResponseExpires
	}
	p.Responses = r
}
