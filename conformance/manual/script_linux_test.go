package manual

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"weir/conformance/internal/trial"
)

// walk is how a reader follows a page, or one section of it: its commands are typed one after the
// other, as they stand.
type walk struct {
	page, section string
	variant       string   // tells several walks of one section apart
	tools         []string // the programs that the walk needs besides nats
	library       library
	online        []string // a command that runs first, outside the network of the walk
	hosts         []string // the names of further machines that the walk can reach
	// files names the files that the page shows without a name. Each key is the beginning of a
	// file's text.
	files map[string]string
	// before and after are shell commands around those of the page. They may use the functions of
	// machines.
	before, after string
	then          map[string]string // more commands, by the prefix of the command that they follow
	inline        bool              // commands within sentences and tables are typed, too
	names         []string          // pairs of a placeholder and its replacement
	skip          string            // a regexp of commands to leave out; a comment says why
	skipBlock     string            // the beginning of a block to leave out; a comment says why
	answers       []string          // texts that the output must contain
}

// library is a client library that the examples of a page use, with a command that finds it and a
// command that installs it.
type library struct{ language, find, install string }

// inOwnNetwork returns the arguments of unshare that run a command with its own loopback interface
// and mounts. Processes that the command leaves running end with it.
func inOwnNetwork(command ...string) []string {
	flags := []string{"--net", "--mount", "--pid", "--fork", "--kill-child"}
	// In a user namespace, root could not read the clone of a user who has typed sudo.
	if os.Geteuid() != 0 {
		flags = append(flags, "--map-root-user")
	}
	return append(flags, command...)
}

// machines is a shell prelude. It sets up the reader's machine, which is named "here", and defines
// these functions:
//
//	machine NAME               adds a machine
//	serve NAME FILE [PROGRAM]  starts a server there, with a /var/lib of its own
//	well NAME...               waits until the servers there are healthy
//	fails COMMAND...           expects a command to fail; set -e would ignore "! COMMAND"
const machines = `set -e
ip link set lo up
mount -t tmpfs none /var/lib
mkdir /var/lib/weir
echo 127.0.0.1 localhost > hosts
mount --bind hosts /etc/hosts
machine() {
	if [ -z "$machines" ]; then
		mount -t tmpfs none /run
		ip link add switch type bridge
		ip addr add 10.7.0.1/24 dev switch
		ip link set switch up
		machines=1
	fi
	machines=$((machines + 1))
	ip netns add $1
	ip link add port$machines type veth peer name eth0 netns $1
	ip link set port$machines master switch up
	nsenter --net=/run/netns/$1 sh -c "ip link set lo up; ip addr add 10.7.0.$machines/24 dev eth0; ip link set eth0 up"
	echo 10.7.0.$machines $1 >> hosts
}
serve() {
	mkdir -p /var/lib/of/$1/weir /var/lib/of/$1/nats
	nsenter --net=/run/netns/$1 unshare --mount sh -c "mount --bind /var/lib/of/$1 /var/lib && exec ${3:-weir} -c $2" > $1.log 2>&1 &
	until grep -q 'Server is ready' $1.log; do kill -0 $! || { cat $1.log; exit 1; }; sleep 0.1; done
}
fails() {
	if "$@"; then echo "this had to fail: $*"; exit 1; fi
}
well() {
	for name; do until curl -sf http://$name:8222/healthz; do sleep 0.1; done; done
}
`

var (
	// fileName matches the sentence that introduces the text of a file. The sentence begins with
	// the file's name.
	fileName = regexp.MustCompile("^`([a-z-]+\\.(?:conf|json))`.*:$")
	// isCommand matches the beginning of a line that is a command. inline matches a command within
	// a sentence.
	isCommand = regexp.MustCompile(`^([A-Z_]+="[^"]*" )?(weir|nats|nsc|mosquitto_\w+|go|eval|\./[a-z-]+\.sh) `)
	inline    = regexp.MustCompile("`((?:weir|nats|nsc) [^`]+)`")
	comment   = regexp.MustCompile(`\s+# .*`)
	isServer  = regexp.MustCompile(`^([A-Z_]+="[^"]*" )?weir (-c|-p|dev)`)
)

// script returns the shell script of a walk. It also writes the files that the page shows.
func (w *walk) script(t *testing.T, dir string) string {
	t.Helper()
	s := &typist{walk: w, t: t, dir: dir}
	s.script.WriteString(machines)
	for _, host := range w.hosts {
		s.script.WriteString("machine " + host + "\n")
	}
	s.script.WriteString(w.before)
	for line := range strings.Lines(w.text(t)) {
		s.line(strings.TrimSuffix(line, "\n"))
	}
	if s.commands == 0 && w.after == "" {
		t.Fatal("the page has no commands")
	}
	s.script.WriteString(w.after)
	return s.script.String()
}

// text is the page or its section.
func (w *walk) text(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(trial.Root, w.page))
	if err != nil {
		t.Fatal(err)
	}
	if w.section == "" {
		return string(text)
	}
	_, rest, found := strings.Cut(string(text), "\n## "+w.section+"\n")
	if !found {
		t.Fatalf("there is no section %q", w.section)
	}
	section, _, _ := strings.Cut(rest, "\n## ")
	return section
}

// typist makes the script of a page, line by line.
type typist struct {
	*walk
	t        *testing.T
	dir      string
	script   strings.Builder
	commands int

	before string   // the last line with text
	fenced bool     // within a block
	block  []string // its lines
	file   string   // its name if it is a file
}

func (s *typist) line(line string) {
	switch trimmed := strings.TrimSpace(line); {
	case strings.HasPrefix(trimmed, "```"):
		s.fence()
	case s.fenced:
		s.block = append(s.block, line)
	case strings.HasPrefix(line, "    "):
		s.typed(trimmed)
	case line != "":
		s.before = line
		if !s.inline {
			return
		}
		for _, m := range inline.FindAllStringSubmatch(line, -1) {
			s.typed(m[1])
		}
	}
}

// fence begins a block, or ends it.
func (s *typist) fence() {
	s.fenced = !s.fenced
	if s.fenced {
		s.block, s.file = nil, ""
		if m := fileName.FindStringSubmatch(s.before); m != nil {
			s.file = m[1]
		}
		return
	}
	text := strings.Join(s.block, "\n") + "\n"
	if s.skipBlock != "" && strings.HasPrefix(text, s.skipBlock) {
		return
	}
	for start, name := range s.files {
		if strings.HasPrefix(text, start) {
			s.file = name
		}
	}
	if s.file == "" {
		for _, line := range s.block {
			s.typed(strings.TrimSpace(line))
		}
		return
	}
	if err := os.WriteFile(filepath.Join(s.dir, s.file), []byte(text), 0o700); err != nil {
		s.t.Fatal(err)
	}
	s.file = ""
}

// typed adds a line to the script if it is a command.
func (s *typist) typed(line string) {
	// Run the program under test instead of building one.
	command := strings.Replace(comment.ReplaceAllString(line, ""), "go run ./cmd/weir", "weir", 1)
	if !isCommand.MatchString(command) || s.skip != "" && regexp.MustCompile(s.skip).MatchString(command) {
		return
	}
	plain := command
	command = strings.NewReplacer(s.names...).Replace(command)
	s.commands++
	defer func() {
		for start, more := range s.then {
			if strings.HasPrefix(plain, start) {
				s.script.WriteString(more)
			}
		}
	}()
	fmt.Fprintf(&s.script, "echo '$ %s'\n", strings.ReplaceAll(command, "'", `'\''`))
	if !isServer.MatchString(command) {
		s.script.WriteString(command + "\n")
		return
	}
	log := fmt.Sprintf("server%d.log", s.commands)
	fmt.Fprintf(&s.script, "%s > %s 2>&1 &\nuntil grep -qE 'Server is ready|Weir is running' %[2]s; do kill -0 $! || { cat %[2]s; exit 1; }; sleep 0.1; done\n", command, log)
}
