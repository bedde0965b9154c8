package differential

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// spellings has the forms of each kind of value in testdata/values.conf, with # for the number.
// Each run takes the next spelling of every kind, and the next alias of every key. An empty
// spelling leaves the key out.
var spellings = map[string][]string{
	"SIZE":       {`#000000`, `#M`, `#MB`, `#Mi`, `#MiB`, `#mb`, `#m`, `#G`, `#GB`, `#Gi`, `#000k`, `#000KB`, `"#M"`, `"#G"`, `"#000K"`, `'#M'`},
	"SMALL":      {`#000`, `#K`, `#KB`, `#Ki`, `#KiB`, `#kb`, `#k`, `#M`, `#MB`, `#Mi`, `"#K"`},
	"TIME":       {`#`, `#.5`, `"#s"`, `#s`, `"#m"`, `"1h#m"`, `"#.5s"`, `"#0ms"`, `#h`, `'#s'`}, // nats-server refuses or ignores "#"
	"DURATION":   {`"#s"`, `#s`, `"1h#m"`, `"#.5s"`},                                             // nats-server refuses others without naming the line
	"ADDRESS":    {`127.0.0.1:#`, `"127.0.0.1:#"`, `localhost:#`, `#`, `":#"`, `"0.0.0.0:#"`, ``, ``, ``},
	"HOST":       {``, ``, ``, ``, ``, ``, `127.0.0.1`, `"localhost"`, ``},
	"PORT":       {``, ``, ``, ``, ``, ``, `#`, `#`, `#`},
	"ADVERTISED": {`localhost`, `"localhost:#"`, `127.0.0.1:#`, `"[::1]:#"`, `"[::1]"`, `"127.0.0.1"`, `"localhost:0"`, `" localhost:# "`, 15: ``},
}

// TestConfiguredValues compares the sizes, times and addresses that both servers show for one file.
// Lines that nats-server refuses are left out, and Weir must accept all others.
func TestConfiguredValues(t *testing.T) {
	t.Parallel()
	other := trial.Need(t, procs.NatsServer)
	for run := range spellings["SIZE"] {
		name := fmt.Sprint(run)
		if spellingOf("ADVERTISED", run) != "" {
			name = "advertised " + name
		}
		t.Run(name, func(t *testing.T) {
			c := trial.Must(procs.New(procs.Spec{Dir: t.TempDir(), Nodes: 1}))
			node := c.Nodes[0]
			ports := append([]int{node.Client, node.Monitor}, trial.Must(procs.FreePorts(6))...)
			text := acceptedBy(t, other, node, spell(run, ports))
			reportUnchosen(t, shownValues(t, trial.Weir, node, text), shownValues(t, other, node, text))
		})
	}
}

func spellingOf(kind string, run int) string { return spellings[kind][run%len(spellings[kind])] }

var valueLine = regexp.MustCompile(`(\S+): ([A-Z]+) (\d+)`)

func spell(run int, ports []int) string {
	text := string(trial.Must(os.ReadFile("testdata/values.conf")))
	text = strings.ReplaceAll(text, "{unused}", strconv.Itoa(ports[len(ports)-1]))
	return valueLine.ReplaceAllStringFunc(text, func(line string) string {
		parts := valueLine.FindStringSubmatch(line)
		keys, kind, number := strings.Split(parts[1], "|"), parts[2], parts[3]
		if kind == "ADDRESS" || kind == "PORT" || kind == "ADVERTISED" {
			number = strconv.Itoa(ports[trial.Must(strconv.Atoi(number))])
		}
		spelling := spellingOf(kind, run)
		if spelling == "" {
			return ""
		}
		return keys[run%len(keys)] + ": " + strings.ReplaceAll(spelling, "#", number)
	})
}

func writeConfig(t *testing.T, node *procs.Node, text string) {
	if err := os.WriteFile(node.ConfigFile(), []byte(strings.ReplaceAll(text, "{dir}", t.TempDir())), 0o600); err != nil {
		t.Fatal(err)
	}
}

var faultyLine = regexp.MustCompile(`\.conf:(\d+):\d+: (.*)`)

// acceptedBy returns a configuration without the lines that a server refuses.
func acceptedBy(t *testing.T, bin string, node *procs.Node, text string) string {
	for {
		writeConfig(t, node, text)
		out, _ := exec.Command(bin, "-t", "-c", node.ConfigFile()).CombinedOutput() // other faults stop its start
		lines := strings.Split(text, "\n")
		for _, fault := range faultyLine.FindAllStringSubmatch(string(out), -1) {
			if isWarning := strings.HasPrefix(fault[2], "invalid use of field"); !isWarning {
				lines[trial.Must(strconv.Atoi(fault[1]))-1] = ""
			}
		}
		rest := strings.Join(lines, "\n")
		if rest == text {
			return text
		}
		text = rest
	}
}

// configuredField matches the fields of /varz and /jsz that show settings.
var configuredField = regexp.MustCompile(`^max_|_(timeout|interval|deadline)$|(host|port)$|^(cluster|gateway|leaf|mqtt|websocket|config|limits)$`)

func shownValues(t *testing.T, bin string, node *procs.Node, text string) object {
	writeConfig(t, node, text)
	node.Replace(bin)
	if err := os.RemoveAll(node.LogFile()); err != nil {
		t.Fatal(err)
	}
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	defer node.Kill()
	ctx, shown := trial.Context(t), object{}
	trial.Eventually(ctx, t, "the server starts", func(context.Context) error {
		if !node.Running() {
			t.Fatalf("%s has ended: %s", bin, node.LogTail(1<<10))
		}
		return trial.Logged(node, "Server is ready", 1)
	})
	for _, path := range []string{"/varz", "/jsz"} {
		doc, _ := decoded([]byte(trial.Must(node.Text(ctx, path))))
		for field, value := range doc.(object) {
			if configuredField.MatchString(field) {
				shown[path+"."+field] = value
			}
		}
	}
	delete(shown["/jsz.config"].(object), "store_dir")
	return shown
}
