package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/monitoring/problems"
)

// statusTimeout is longer than a server waits for the reports of the other servers.
const statusTimeout = 15 * time.Second

// exitStatus is an error that only sets the exit status, for a command that has already printed its
// result.
type exitStatus int

func (s exitStatus) Error() string { return fmt.Sprint("exit status ", int(s)) }

type statusCommand struct {
	*session
	all, forGood bool
	// monitor is the monitoring port that the command asks. It is nil if it asks as a client.
	monitor *url.URL
	advice  string // the result of adviceFlags, once it is known
}

// status prints what is wrong in a cluster.
func (env *environment) status(args []string) error {
	c := &statusCommand{session: env.newSession("weir status", ofServers).withJSON()}
	set, work := c.flags, c.list
	set.BoolVar(&c.all, "all", false, "")
	set.BoolVar(&c.forGood, "for-good", false, "")
	stops := false // an empty name, from a script's unset variable, must not pass as no flag
	set.Func("can-stop", "", func(name string) error {
		c.audience = ofThisMachine
		stops, work = true, func() error { return c.canStop(name) }
		return nil
	})
	if ok, err := env.parse(set, args, statusUsage); !ok {
		return err
	}
	address := set.Arg(0)
	switch {
	case set.NArg() > 1 || address != "" && !strings.HasPrefix(address, "http://") && !strings.HasPrefix(address, "https://"):
		return errors.New("status takes the URL of a monitoring port, such as http://127.0.0.1:8222. For a client port use --server")
	case c.forGood && !stops:
		return errors.New("--for-good needs --can-stop SERVER")
	}
	return c.run(func() error {
		if err := c.reach(address); err != nil {
			return err
		}
		return work()
	})
}

// reach sets the monitoring port, or logs in if there is a login and no address.
func (c *statusCommand) reach(address string) (err error) {
	if address == "" {
		c.overHTTP = !c.login.isGiven()
		if err := c.chooseServers(); err != nil {
			return err
		}
		if c.login.isGiven() {
			return c.connect()
		}
	}
	c.monitor, err = url.Parse(cmp.Or(address, defaultMonitorURL))
	if err != nil { // which would repeat a password
		return errors.New("the address of the monitoring port is not a URL")
	}
	return nil
}

func (c *statusCommand) list() error {
	ask := c.statusOverNATS
	if c.monitor != nil {
		ask = c.statusOverHTTP
	}
	st, err := ask()
	if err != nil {
		return err
	}
	c.aimAdvice(st)
	if c.json {
		err = printJSON(c.stdout, st)
	} else {
		printStatus(c.stdout, st, c.all)
		c.printSource(mentionsCommands(st))
	}
	if err == nil && st.Status == string(problems.Critical) {
		return exitStatus(1)
	}
	return err
}

func (c *statusCommand) statusOverHTTP() (*problems.Status, error) {
	question := c.monitor
	code, text, err := c.get(question.JoinPath("statusz"), statusTimeout)
	switch {
	case errors.As(err, new(*net.OpError)):
		return nil, c.withContextHint(fmt.Errorf("%w. Name a server's monitoring port, or its client port with --server", err))
	case err != nil:
		return nil, err
	case code == http.StatusNotFound:
		return nil, fmt.Errorf("%s has no /statusz: name the monitoring port of a Weir server", question.Redacted())
	}
	var st problems.Status
	if code != http.StatusOK || json.Unmarshal(text, &st) != nil || st.Status == "" {
		return nil, fmt.Errorf("%s sends no status: %d %s", question.Redacted(), code, http.StatusText(code))
	}
	return &st, nil
}

// statusOverNATS asks as a user of the system account, or else for the user's own account.
func (c *statusCommand) statusOverNATS() (*problems.Status, error) {
	nc := c.nc
	ctx, cancel := context.WithTimeout(c.ctx, statusTimeout)
	defer cancel()
	answer, err := nc.RequestWithContext(ctx, "$SYS.REQ.ACCOUNT.PING.STATUSZ", nil)
	if errors.Is(err, nats.ErrNoResponders) {
		answer, err = nc.RequestWithContext(ctx, "$SYS.REQ.SERVER."+nc.ConnectedServerId()+".STATUSZ", nil)
	}
	switch {
	case errors.Is(err, nats.ErrNoResponders):
		return nil, fmt.Errorf("server %s has no status: connect to a Weir server", nc.ConnectedServerName())
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case err != nil:
		return nil, err
	}
	var reply struct{ Data *problems.Status }
	if json.Unmarshal(answer.Data, &reply) != nil || reply.Data == nil {
		return nil, fmt.Errorf("server %s sends no status: %.200q", nc.ConnectedServerName(), answer.Data)
	}
	return reply.Data, nil
}

func printJSON(w io.Writer, doc any) error {
	out := json.NewEncoder(w)
	out.SetIndent("", "  ")
	out.SetEscapeHTML(false)
	return out.Encode(doc)
}

const (
	// shownOfAKind is how many problems of one kind are printed without --all.
	shownOfAKind = 3
	statusIndent = len("CRITICAL  ")
	statusWidth  = 100
)

func printStatus(w io.Writer, st *problems.Status, all bool) {
	for _, g := range st.Groups {
		paragraph(w, strings.ToUpper(string(g.Severity)), 0, fmt.Sprintf("%s (%s)", g.Title, problems.Duration(st.Now.Sub(g.Since))))
		paragraph(w, "", 0, g.Cause)
		shown := g.Problems
		if !all {
			shown = shown[:min(len(shown), shownOfAKind)]
		}
		for _, p := range shown {
			printProblem(w, &g, &p)
		}
		if more := g.Count - len(shown); more > 0 {
			hint := ""
			if len(shown) < len(g.Problems) {
				hint = "; see --all"
			}
			paragraph(w, "", 0, fmt.Sprintf("- and %d more", more)+hint)
		}
		if g.Action != "" {
			paragraph(w, "", 0, "Next: "+g.Action)
			printCommands(w, 0, shown...)
		}
		fmt.Fprintln(w)
	}
	for _, text := range st.Notes {
		paragraph(w, "NOTE", 0, text)
		fmt.Fprintln(w)
	}
	servers := base.Counted(len(st.Servers), "server")
	switch account := visibleWord(st.Account); {
	case st.Status == problems.OK && account != "":
		fmt.Fprintf(w, "OK: nothing needs attention in account %s. This login does not see the servers' own problems.\n", account)
	case st.Status == problems.OK:
		fmt.Fprintf(w, "OK: nothing needs attention on %s.\n", servers)
	case account != "":
		fmt.Fprintf(w, "%s Checked account %s on %s.\n", st.Summary(), account, servers)
	default:
		fmt.Fprintf(w, "%s Checked %s.\n", st.Summary(), servers)
	}
	for _, text := range st.Unknown {
		paragraph(w, "UNKNOWN", 0, text)
	}
}

// printProblem prints the details of a problem that the text of its group does not cover.
func printProblem(w io.Writer, g *problems.Group, p *problems.Problem) {
	indent := 0
	if g.Count > 1 {
		indent = len("- ")
		paragraph(w, "", 0, "- "+p.Title)
	}
	if g.Cause == "" {
		paragraph(w, "", indent, p.Cause)
	}
	if p.Account != "" {
		paragraph(w, "", indent, "Account: "+p.Account)
	}
	for line := range strings.Lines(p.Detail) {
		paragraph(w, "", indent, "Error: "+strings.TrimSpace(line))
	}
	if g.Action == "" {
		paragraph(w, "", indent, "Next: "+p.Action)
		printCommands(w, indent, *p)
	}
}

// printCommands prints the commands of problems that have the same advice. Each is on one line, so
// that it can be pasted.
func printCommands(w io.Writer, indent int, list ...problems.Problem) {
	last := ""
	for _, p := range list {
		if p.Command == "" || p.Command == last || visibleWord(p.Command) != p.Command {
			continue
		}
		if last == "" && p.OnlySilences() {
			paragraph(w, "", indent, "To silence this without fixing it:")
		}
		fmt.Fprintf(w, "%*s%s\n", statusIndent+4, "", p.Command)
		last = p.Command
	}
}

// paragraph prints a text beside a label, wrapped. Names in the text cannot control the terminal.
func paragraph(w io.Writer, label string, indent int, text string) {
	if text == "" {
		return
	}
	margin := statusIndent + indent
	line := fmt.Sprintf("%-*s", margin-1, visibleWord(label))
	for word := range strings.SplitSeq(inLocalTime(text), " ") {
		if word = visibleWord(word); len(line) >= margin && len(line)+1+len(word) > statusWidth {
			fmt.Fprintln(w, line)
			line = strings.Repeat(" ", margin-1)
		}
		line += " " + word
	}
	fmt.Fprintln(w, line)
}

// visibleWord quotes a word if it has a character that does not print.
func visibleWord(word string) string {
	if !utf8.ValidString(word) || strings.ContainsFunc(word, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return strconv.Quote(word)
	}
	return word
}
