package main

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"time"
)

// option is one flag in the output of weir help: its names, its argument and its description.
type option struct {
	section string
	names   []string
	takes   string
	does    string
}

var optionLine = regexp.MustCompile(`^ {4,8}(-[^ ,]+(?:, -[^ ,]+)*)(?: ([A-Z]\S*))?(?: +(.*))?$`)

// options parses the flags in the output of weir help.
func options(help string) (list []option) {
	section := ""
	for line := range strings.Lines(help) {
		line = strings.TrimRight(line, "\n")
		switch m := optionLine.FindStringSubmatch(line); {
		case m != nil:
			names := strings.Split(m[1], ", ")
			o := option{section: section, takes: m[2], does: m[3]}
			for _, n := range names {
				n, value, has := strings.Cut(n, "=") // --logtime=BOOL
				if has {
					o.takes = value
				}
				n, _, _ = strings.Cut(n, "[")
				o.names = append(o.names, n)
			}
			// The line has an argument and no description.
			if o.takes == "" && o.does == strings.ToUpper(o.does) {
				o.takes, o.does = o.does, ""
			}
			list = append(list, o)
		case strings.HasSuffix(line, ":") && !strings.HasPrefix(line, " "):
			section = strings.TrimSuffix(line, ":")
		case strings.HasPrefix(line, strings.Repeat(" ", 20)) && len(list) > 0:
			list[len(list)-1].does += " " + strings.TrimSpace(line)
		}
	}
	return list
}

// command is one subcommand in the output of weir help.
type command struct{ usage, does string }

var commandLine = regexp.MustCompile(`(?m)^ {4}(weir \[?[a-z]+\]?(?: \S+)?)(?: {2,}(.*))?$`)

// commands parses the subcommands in the output of weir help.
func commands(help string) (list []command) {
	for _, m := range commandLine.FindAllStringSubmatch(help, -1) {
		list = append(list, command{usage: m[1], does: m[2]})
	}
	return list
}

// manPage is weir(1).
func manPage(help, version string, at time.Time) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, ".TH WEIR 1 %s \"Weir %s\" \"User Commands\"\n", at.Format("2006-01-02"), version)
	b.WriteString(`.SH NAME
weir \- messaging server that speaks the NATS protocol
.SH SYNOPSIS
.B weir
[\fIcommand\fR] [\fIflags\fR]
.SH DESCRIPTION
.B weir
runs one server, with the flags and the configuration file of
.BR nats-server .
.SH COMMANDS
`)
	for _, c := range commands(help) {
		fmt.Fprintf(&b, ".TP\n\\fB%s\\fR\n%s\n", roff(c.usage), roff(c.does))
	}
	section := ""
	for _, o := range options(help) {
		if o.section != section {
			section = o.section
			fmt.Fprintf(&b, ".SH %s\n", strings.ToUpper(roff("Options: "+section)))
		}
		b.WriteString(".TP\n")
		for i, n := range o.names {
			if i > 0 {
				b.WriteString(", ")
			}
			fmt.Fprintf(&b, `\fB%s\fR`, roff(n))
		}
		if o.takes != "" {
			fmt.Fprintf(&b, ` \fI%s\fR`, roff(o.takes))
		}
		fmt.Fprintf(&b, "\n%s\n", roff(o.does))
	}
	b.WriteString(`.SH SIGNALS
HUP reloads the configuration, USR1 reopens the log file, TERM ends the server. USR2 drains it: leadership moves to other servers, clients are disconnected one by one, and the server ends.
.SH FILES
.TP
.I /etc/weir/weir.conf
configuration of the service
.TP
.I /var/lib/weir
streams and their messages
.SH SEE ALSO
.I /usr/share/doc/weir
`)
	return b.Bytes()
}

// roff protects text from being read as commands.
func roff(s string) string {
	s = strings.NewReplacer(`\`, `\e`, "-", `\-`).Replace(s)
	if strings.HasPrefix(s, ".") || strings.HasPrefix(s, "'") {
		s = `\&` + s
	}
	return s
}

type completion struct{ path, text string }

// completions asks the program for its completion scripts.
func completions(ctx context.Context, program string) (list []completion, err error) {
	for _, c := range []struct{ shell, path string }{
		{"bash", "/usr/share/bash-completion/completions/weir"},
		{"zsh", "/usr/share/zsh/vendor-completions/_weir"},
		{"fish", "/usr/share/fish/vendor_completions.d/weir.fish"},
	} {
		text, err := exec.CommandContext(ctx, program, "completion", c.shell).Output()
		if err != nil {
			return nil, fmt.Errorf("weir completion %s: %w", c.shell, err)
		}
		list = append(list, completion{c.path, string(text)})
	}
	return list, nil
}
