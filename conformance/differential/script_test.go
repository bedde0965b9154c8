package differential

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// TestScripts plays each file of testdata/scripts on both servers, one node and three, on disk and
// in memory, and expects the same replies from both. A line is a command:
//
//	stream <config>           creates a stream; storage and replicas are those of the run
//	update <config>
//	api <subject> [body]      a request to $JS.API.<subject>
//	pub <subject> [<header>=<value>]... [|body]
//	quiet <subject> ...       the same, for a message that must get no reply
//	fast <subject> <id>.<flow>.<gap>.<seq>.<operation> [<header>=<value>]... [|body]
//	dump <stream>             its state and all its messages
//	events                    the batches that were abandoned
//	repeat <n> <command>      with {#} in it for the numbers from 1
//	wait <duration>           for what is a matter of the servers' clocks: expiry, schedules, batches left alone
//	lead <stream> <node>      moves its leader, in a cluster
//	restart                   of all nodes; memory streams lose what they have, so the run ends there for them
//
// In headers, _ stands for a space and {1s} for the time one second from now. An indented line
// continues the previous line. A leading ! marks a line whose replies differ on purpose. A leading
// ~ marks one whose replies may differ in a cluster, where nats-server validates a message in
// another order; docs/developers/differences.md says why.
func TestScripts(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/scripts/*")
	if err != nil || len(files) == 0 {
		t.Fatal("no scripts", err)
	}
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint("R", nodes), func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), trialTime)
			defer cancel()
			weir, other := startPlayer(ctx, t, trial.Weir, nodes), startPlayer(ctx, t, trial.Need(t, procs.NatsServer), nodes)
			for _, file := range files {
				for _, storage := range []string{"file", "memory"} {
					t.Run(filepath.Base(file)+"/"+storage, func(t *testing.T) {
						text, err := os.ReadFile(file)
						if err != nil {
							t.Fatal(err)
						}
						playBoth(t, weir, other, scriptLines(string(text)), storage)
					})
				}
			}
		})
	}
}

func scriptLines(text string) (lines []string) {
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, "\n")
		switch {
		case line == "" || line[0] == '#':
		case line[0] == '\t' && len(lines) > 0:
			lines[len(lines)-1] += " " + strings.TrimSpace(line)
		default:
			lines = append(lines, line)
		}
	}
	return lines
}

func playBoth(t *testing.T, weir, other *player, lines []string, storage string) {
	t.Helper()
	told := [2][]string{}
	errs := make(chan error)
	for i, p := range []*player{weir, other} {
		go func() {
			var err error
			told[i], err = p.play(lines, storage)
			errs <- err
		}()
	}
	if err := errors.Join(<-errs, <-errs); err != nil {
		t.Fatal(err)
	}
	got, want := told[0], told[1]
	for i, line := range lines {
		if differs := line[0] == '!' || line[0] == '~' && weir.nodes > 1; !differs {
			continue
		}
		if got[i] == want[i] {
			t.Logf("no difference any more: %s", line)
		}
		want[i] = got[i]
	}
	want = trial.Wanted(t, got, want, func() []string {
		again, err := other.play(lines, storage)
		if err != nil {
			t.Fatal(err)
		}
		return again
	})
	for i, a := range got {
		if b := want[i]; a != b {
			t.Errorf("%s\n  Weir:        %s\n  nats-server: %s", lines[i], without(a, b), without(b, a))
		}
	}
}

// without returns the lines of a that b lacks.
func without(a, b string) string {
	same := strings.Split(b, "\n")
	return strings.Join(slices.DeleteFunc(strings.Split(a, "\n"), func(line string) bool { return slices.Contains(same, line) }), "\n")
}

// player plays scripts on one server.
type player struct {
	cluster *procs.Cluster
	nodes   int
	ctx     context.Context
	nc      *nats.Conn
	events  *nats.Subscription
	storage string
}

func startPlayer(ctx context.Context, t *testing.T, bin string, nodes int) *player {
	t.Helper()
	c, err := procs.New(procs.Spec{Bin: bin, Dir: t.TempDir(), Nodes: nodes, Cluster: trial.OneRoute})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Kill)
	if err := c.Start(ctx); err != nil {
		t.Fatal(err)
	}
	nc, err := nats.Connect(c.Nodes[0].URL(), nats.MaxReconnects(-1), nats.ReconnectWait(50*time.Millisecond), nats.IgnoreDiscoveredServers())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	sub, err := nc.SubscribeSync("$JS.EVENT.ADVISORY.STREAM.BATCH_ABANDONED.>")
	if err != nil {
		t.Fatal(err)
	}
	return &player{cluster: c, nodes: nodes, ctx: ctx, nc: nc, events: sub}
}

// play runs a script and returns the result of each line.
func (p *player) play(lines []string, storage string) ([]string, error) {
	p.storage = storage
	told := make([]string, len(lines))
	if err := clearStreams(p.ctx, p.nc); err != nil {
		return told, err
	}
	for i, line := range lines {
		if line == "restart" && storage == "memory" {
			break
		}
		var err error
		told[i], err = p.do(strings.TrimLeft(line, "!~"))
		if err != nil {
			return told, fmt.Errorf("%s: %w", line, err)
		}
	}
	return told, nil
}

func (p *player) do(line string) (string, error) {
	verb, rest, _ := strings.Cut(line, " ")
	switch verb {
	case "stream":
		return p.configure("CREATE", rest)
	case "update":
		return p.configure("UPDATE", rest)
	case "api":
		subject, body, _ := strings.Cut(rest, " ")
		return p.answers(&step{subject: "$JS.API." + subject, body: body})
	case "pub", "quiet":
		s := messageOf(rest)
		s.silent = verb == "quiet"
		return p.answers(s)
	case "fast":
		return p.fast(rest)
	case "dump":
		return p.dump(rest)
	case "events":
		return p.abandoned()
	case "repeat":
		return p.repeat(rest)
	case "wait":
		d, err := time.ParseDuration(rest)
		time.Sleep(d)
		return "", err
	case "lead":
		return "", p.lead(rest)
	case "restart":
		return "", p.restart()
	}
	return "", errors.New("no such command")
}

// repeat runs a command several times, and returns each distinct result once.
func (p *player) repeat(text string) (string, error) {
	count, command, _ := strings.Cut(text, " ")
	n, err := strconv.Atoi(count)
	if err != nil {
		return "", err
	}
	var all []string
	for i := range n {
		told, err := p.do(strings.ReplaceAll(command, "{#}", strconv.Itoa(i+1)))
		if err != nil {
			return "", err
		}
		if !slices.Contains(all, told) {
			all = append(all, told)
		}
	}
	return strings.Join(all, " "), nil
}

func (p *player) configure(verb, config string) (string, error) {
	var doc document
	if err := json.Unmarshal([]byte(config), &doc); err != nil {
		return "", err
	}
	if doc["storage"] == nil {
		doc["storage"] = p.storage
	}
	if doc["num_replicas"] == nil && p.nodes > 1 {
		doc["num_replicas"] = p.nodes
	}
	s := &step{subject: fmt.Sprintf("$JS.API.STREAM.%s.%v", verb, doc["name"]), body: encoded(doc)}
	for deadline := time.Now().Add(settleTime); ; time.Sleep(lagPause) {
		told, err := p.answers(s, "state", "sources", "mirror") // these show the progress of copies
		// nats-server may still be removing a deleted stream of this name.
		if err != nil || !strings.Contains(told, `"error creating store for stream"`) || time.Now().After(deadline) {
			return told, err
		}
	}
}

var timeIn = regexp.MustCompile(`\{(-?[0-9a-z.]+)\}`)

// messageOf parses the subject, the headers and the body of a script line.
func messageOf(text string) *step {
	text, body, _ := strings.Cut(text, "|")
	fields := strings.Fields(text)
	s := &step{subject: fields[0], body: body}
	for _, f := range fields[1:] {
		name, value, _ := strings.Cut(f, "=")
		value = timeIn.ReplaceAllStringFunc(strings.ReplaceAll(value, "_", " "), func(in string) string {
			d, err := time.ParseDuration(in[1 : len(in)-1])
			if err != nil {
				return in
			}
			return time.Now().Add(d).UTC().Format("2006-01-02T15:04:05.000Z07:00")
		})
		if s.header == nil {
			s.header = nats.Header{}
		}
		s.header[name] = append(s.header[name], value)
	}
	return s
}

// settleTime is how long a new stream may not answer.
const settleTime = 10 * time.Second

// answers sends a request and returns its answer as text, without the fields in besides. It repeats
// the request while there are no responders.
func (p *player) answers(s *step, besides ...string) (string, error) {
	for deadline := time.Now().Add(settleTime); ; time.Sleep(lagPause) {
		a, err := ask(p.nc, s)
		if err != nil {
			return "", err
		}
		if a.err == "no responders" && time.Now().Before(deadline) {
			continue
		}
		doc := a.document()
		if m, ok := doc.(map[string]any); ok && isMap(m["body"]) {
			for _, field := range besides {
				delete(m["body"].(map[string]any), field)
			}
		}
		return stable(encoded(doc)), nil
	}
}

var moments = regexp.MustCompile(`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d[0-9.]*(Z|[+-]\d\d:\d\d)`)

// identities matches the origin's identity at the end of a Nats-Stream-Source header.
var identities = regexp.MustCompile(`("Nats-Stream-Source: (?:\S+ ){5})\w+"`)

// stable is text without times and identities.
func stable(text string) string {
	return identities.ReplaceAllString(moments.ReplaceAllString(text, "(time)"), `$1(identity)"`)
}

// fastTime is how long to wait for another answer to a part of a fast batch.
const fastTime = 300 * time.Millisecond

// fast publishes a part of a fast batch and tells what is answered within a moment.
func (p *player) fast(text string) (string, error) {
	fields := strings.Fields(text)
	s := messageOf(strings.Join(append([]string{fields[0]}, fields[2:]...), " "))
	inbox := nats.NewInbox()
	sub, err := p.nc.SubscribeSync(inbox + ".>")
	if err != nil {
		return "", err
	}
	defer sub.Unsubscribe() //nolint:errcheck // the connection may be gone
	m := &nats.Msg{Subject: s.subject, Reply: inbox + "." + fields[1] + ".$FI", Header: s.header, Data: []byte(s.body)}
	if err := p.nc.PublishMsg(m); err != nil {
		return "", err
	}
	var all []string
	for deadline := time.Now().Add(settleTime); ; {
		answer, err := sub.NextMsg(fastTime)
		switch {
		case errors.Is(err, nats.ErrTimeout):
			return strings.Join(all, " "), nil
		case errors.Is(err, nats.ErrNoResponders) && time.Now().Before(deadline):
			time.Sleep(lagPause)
			err = p.nc.PublishMsg(m)
		case err == nil:
			all = append(all, stable(encoded(message(answer))))
		}
		if err != nil {
			return "", err
		}
	}
}

// dump is a stream's state and messages.
func (p *player) dump(name string) (string, error) {
	m, err := p.nc.Request("$JS.API.STREAM.INFO."+name, []byte(`{"subjects_filter":">"}`), answerTime)
	if err != nil {
		return "", err
	}
	var info struct {
		State struct {
			Msgs     uint64            `json:"messages"`
			First    uint64            `json:"first_seq"`
			Last     uint64            `json:"last_seq"`
			Subjects map[string]uint64 `json:"subjects"`
		}
	}
	if err := json.Unmarshal(m.Data, &info); err != nil {
		return "", err
	}
	var b strings.Builder
	s := &info.State
	fmt.Fprintf(&b, "%d messages, %d to %d", s.Msgs, s.First, s.Last)
	for seq := s.First; seq <= s.Last && s.Msgs > 0; seq++ {
		m, err := p.nc.Request("$JS.API.STREAM.MSG.GET."+name, fmt.Appendf(nil, `{"seq":%d}`, seq), answerTime)
		if err != nil {
			return "", err
		}
		var got struct {
			Message *struct {
				Subject string
				Hdrs    []byte
				Data    []byte
			}
		}
		if err := json.Unmarshal(m.Data, &got); err != nil {
			return "", err
		}
		if got.Message == nil {
			continue
		}
		headers, _, _ := bytes.Cut(got.Message.Hdrs, []byte("\r\n\r\n"))
		lines := strings.Split(string(headers), "\r\n")
		slices.Sort(lines)
		fmt.Fprintf(&b, "\n    %d %s %q %.40q", seq, got.Message.Subject, lines, got.Message.Data)
	}
	return stable(b.String()), nil
}

// abandoned lists the advisories of batches that came.
func (p *player) abandoned() (string, error) {
	var all []string
	for {
		m, err := p.events.NextMsg(silentTime)
		if errors.Is(err, nats.ErrTimeout) {
			slices.Sort(all)
			return strings.Join(all, " "), nil
		}
		if err != nil {
			return "", err
		}
		var doc struct{ Type, Stream, Batch, Reason string }
		if err := json.Unmarshal(m.Data, &doc); err != nil {
			return "", err
		}
		all = append(all, fmt.Sprint(doc))
	}
}

func (p *player) lead(text string) error {
	if p.nodes == 1 {
		return nil
	}
	name, node, _ := strings.Cut(text, " ")
	body := fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, node)
	ctx, cancel := context.WithTimeout(p.ctx, settleTime)
	defer cancel()
	return procs.Until(ctx, name+" is led by "+node, func() error {
		m, err := p.nc.Request("$JS.API.STREAM.INFO."+name, nil, answerTime)
		if err != nil {
			return err
		}
		var info struct{ Cluster struct{ Leader string } }
		if err := json.Unmarshal(m.Data, &info); err != nil {
			return err
		}
		if info.Cluster.Leader == node {
			return nil
		}
		if info.Cluster.Leader != "" {
			_, err = p.nc.Request("$JS.API.STREAM.LEADER.STEPDOWN."+name, body, answerTime)
		}
		return errors.Join(fmt.Errorf("%q leads", info.Cluster.Leader), err)
	})
}

// restart kills all nodes and starts them again.
func (p *player) restart() error {
	p.cluster.Kill()
	if err := p.cluster.Start(p.ctx); err != nil {
		return err
	}
	return procs.Until(p.ctx, "the client is back", func() error {
		_, err := p.nc.Request("$JS.API.INFO", nil, time.Second)
		return err
	})
}
