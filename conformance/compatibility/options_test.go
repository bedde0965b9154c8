package compatibility

import (
	"encoding/csv"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"weir/conformance/internal/creds"
	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// Exit statuses of "-t --test_reload".
const (
	statusReloads = 0
	statusRefused = 1
	statusRestart = 3
)

// TestOptionsLikeNatsServer gives the lines of testdata/options.txt to both servers, each in a file
// of its own. Both have to accept the file, and Weir has to reload every option that nats-server
// reloads.
func TestOptionsLikeNatsServer(t *testing.T) {
	natsServer := trial.Need(t, procs.NatsServer)
	text, err := os.ReadFile("testdata/options.txt")
	if err != nil {
		t.Fatal(err)
	}
	names := optionNames(t)
	tried := map[string]bool{}
	setOptionVariables(t)
	block, place := "", ""
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		if rest, ok := strings.CutPrefix(line, "in "); ok {
			block, place, _ = strings.Cut(rest, " ")
			continue
		}
		option := strings.TrimLeft(line, "!?*")
		marks := line[:len(line)-len(option)]
		key, value, _ := strings.Cut(option, ":")
		if _, ok := names[block][key]; !ok {
			t.Errorf("%s has no option %s", block, key)
		}
		tried[block+" "+key] = true
		for _, name := range append(names[block][key], key) {
			with := strings.Replace(place, "+", "\n"+name+":"+value+"\n", 1)
			without := strings.Replace(place, "+", "", 1) + "\nlogtime: true"
			ours, ourText := tryReload(t, trial.Weir, without, with)
			theirs, theirText := tryReload(t, natsServer, without, with)
			if (ours == statusRefused) != strings.Contains(marks, "!") {
				t.Errorf("%s: %s:%s\n%s", block, name, value, ourText)
			}
			if (theirs == statusRefused) != strings.Contains(marks, "?") {
				t.Errorf("%s: %s:%s\n%s", block, name, value, theirText)
			}
			if (ours == statusRestart && theirs == statusReloads) != strings.Contains(marks, "*") {
				t.Errorf("%s: %s:%s: the statuses of a reload are %d and %d\n%s", block, name, value, ours, theirs, ourText)
			}
		}
	}
	for block, keys := range names {
		for key := range keys {
			if !tried[block+" "+key] && block != "backups" && key != "backups" {
				t.Errorf("testdata/options.txt lacks %s of %s", key, block)
			}
		}
	}
}

// tryReload returns the exit status and output of a program that is asked whether a server can
// reload one configuration in place of another.
func tryReload(t *testing.T, program, before, after string) (int, string) {
	t.Helper()
	dir := t.TempDir()
	files := []string{filepath.Join(dir, "before.conf"), filepath.Join(dir, "after.conf")}
	for i, text := range []string{before, after} {
		if err := os.WriteFile(files[i], []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command(program, "-t", "-c", files[0], "--test_reload", files[1])
	out, _ := cmd.CombinedOutput()
	return cmd.ProcessState.ExitCode(), string(out)
}

// optionNames returns the aliases of each option, by block and key.
func optionNames(t *testing.T) map[string]map[string][]string {
	t.Helper()
	f, err := os.Open(trial.Root + "/internal/config/options.csv")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	rows, err := csv.NewReader(f).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	names := map[string]map[string][]string{}
	for _, row := range rows[1:] {
		if names[row[0]] == nil {
			names[row[0]] = map[string][]string{}
		}
		names[row[0]][row[1]] = strings.Fields(row[2])
	}
	return names
}

// setOptionVariables sets the environment variables that testdata/options.txt and flagsOfNatsServer
// use.
func setOptionVariables(t *testing.T) {
	t.Helper()
	dir := t.TempDir()
	if _, err := procs.NewCertificates(dir); err != nil {
		t.Fatal(err)
	}
	t.Setenv("DIR", filepath.Join(dir, "new"))
	t.Setenv("CERT", filepath.Join(dir, "localhost.pem"))
	t.Setenv("KEY", filepath.Join(dir, "localhost.key"))

	operator, account, user := trial.Must(nkeys.CreateOperator(nkeys.AlgEd25519)), trial.Must(nkeys.CreateAccount(nkeys.AlgEd25519)), trial.Must(nkeys.CreateUser(nkeys.AlgEd25519))
	claims := jwt.NewOperatorClaims(creds.PublicKey(operator))
	claims.SystemAccount = creds.PublicKey(account)
	t.Setenv("OPERATOR", trial.Must(claims.Encode(operator)))
	sentinel := jwt.NewUserClaims(creds.PublicKey(user))
	sentinel.BearerToken = true
	t.Setenv("USER", trial.Must(sentinel.Encode(account)))
	t.Setenv("OPERATOR_KEY", creds.PublicKey(operator))
	t.Setenv("ACCOUNT", creds.PublicKey(account))
	t.Setenv("USER_KEY", creds.PublicKey(user))
	t.Setenv("SEED", string(trial.Must(user.Seed())))
	t.Setenv("CURVE", creds.PublicKey(trial.Must(nkeys.CreateCurveKeys(nkeys.AlgX25519))))
}

// flagsOfNatsServer has a command line for each flag. The first flag of a line may have several
// names, separated by |.
const flagsOfNatsServer = `
-a|--addr|--net 127.0.0.1
-p|--port 4333
-p|--port -1
-p|--port 0
-n|--name|--server_name n1
-P|--pid $DIR
-m|--http_port 8333
-ms|--https_port 8333 --tls --tlscert $CERT --tlskey $KEY
--client_advertise example.com:4333
--ports_file_dir $DIR
-l|--log $DIR
--log_size_limit 1000000
-s|--syslog
-r|--remote_syslog udp://127.0.0.1:514
-T|--logtime
-T=false
--logtime_utc
-D|--debug
-V|--trace|-VV|-DV|-DVV
--max_traced_msg_len 100
--max_traced_msg_len -1
-js|--jetstream
-sd|--store_dir $DIR
--user a --pass b
--pass b --user a
--auth a
--tls --tlscert $CERT --tlskey $KEY
--tls=false
--tlsverify|--tlsverify=optional --tlscert $CERT --tlskey $KEY --tlscacert $CERT
--cluster|--cluster_listen nats://127.0.0.1:6333
--cluster|--cluster_listen nats://a:b@127.0.0.1:-1
--cluster=
--routes nats://127.0.0.1:6334,nats://127.0.0.1:6335 --cluster nats://127.0.0.1:6333
--routes=
--cluster_name c --cluster nats://127.0.0.1:6333
--cluster_advertise example.com:6333 --cluster nats://127.0.0.1:6333
--no_advertise|--no_advertise=true
--connect_retries 3
--connect_retries -1
--profile 6060
-h|--help|-v|--version|--help_tls
`

// TestFlagsLikeNatsServer has both servers check a file together with each flag that nats-server
// lists. -sl has tests of its own, and TestOptionsLikeNatsServer covers --test_reload.
func TestFlagsLikeNatsServer(t *testing.T) {
	natsServer := trial.Need(t, procs.NatsServer)
	setOptionVariables(t)
	file := filepath.Join(t.TempDir(), "server.conf")
	if err := os.WriteFile(file, []byte("port: 4333"), 0o600); err != nil {
		t.Fatal(err)
	}
	tried := " -c --config -t --test_reload -sl --signal "
	for line := range strings.Lines(strings.TrimSpace(flagsOfNatsServer)) {
		first, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		for name := range strings.SplitSeq(first, "|") {
			args := append([]string{"-t", "-c", file, name}, strings.Fields(os.ExpandEnv(rest))...)
			for _, program := range []string{trial.Weir, natsServer} {
				if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
					t.Errorf("%s: %v\n%s", args[3:], err, out)
				}
			}
			tried += name + " " + rest + " "
		}
	}
	help, err := exec.Command(natsServer, "--help").CombinedOutput()
	if err != nil {
		t.Fatal(err)
	}
	for _, match := range regexp.MustCompile(`(?m)(?:^ +|, *)(--?\w+)`).FindAllStringSubmatch(string(help), -1) {
		if !strings.Contains(tried, " "+match[1]+" ") {
			t.Errorf("the list of flags lacks %s", match[1])
		}
	}
}
