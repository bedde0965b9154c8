package conn

import (
	"fmt"
	"slices"
	"strings"

	"weir/internal/auth/account"
	"weir/internal/base"
)

// prefix names the client in log lines: address, connection id, program, account and user.
func (t *transport) prefix() string {
	info := t.info.Load()
	kind, from := "cid", info.Host
	switch {
	case t.listener.ClientType == clientTypeWebSocket:
		kind = "wid"
	case info.ClientType == ClientTypeMQTT:
		kind = "mid"
		if t.listener.Entrance == account.EntranceMQTTWebSocket {
			kind = "mid_ws"
		}
	}
	if f := t.forwardedFor.Load(); f != nil {
		from = shortened(*f) + "/" + from
	}
	p := fmt.Sprintf("%s:%d - %s:%d", from, info.Port, kind, t.id)
	version := info.Version
	if version != "" {
		version = "v" + version
	}
	program := slices.DeleteFunc([]string{version, info.Lang, info.Name, info.MQTT}, func(s string) bool { return s == "" })
	if len(program) > 0 {
		p = fmt.Sprintf("%s - %q", p, shortened(strings.Join(program, ":")))
	}
	switch {
	case info.Account == "":
		return p
	case info.User == "":
		return fmt.Sprintf("%s - %q", p, info.Account)
	}
	return fmt.Sprintf("%s - %q", p, info.Account+"/user:"+shortened(info.User))
}

// maxLogged is how many bytes of a name the log shows. Any client chooses its names, also before it
// has logged in.
const maxLogged = 160

func shortened(name string) string { return base.Shorten(name, maxLogged) }

// Logger returns a logger that prefixes each line with the client's description.
func (t *transport) Logger() base.Logger {
	return base.PrefixLogger{Logger: t.server.logger, Prefix: func() string { return t.prefix() + " - " }}
}
