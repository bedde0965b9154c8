package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// chartValues holds the values of the NATS Helm chart that the manual sets and that end up in
// nats.conf.
type chartValues struct {
	Config struct {
		Cluster struct {
			Replicas    int
			NoAdvertise bool `yaml:"noAdvertise"`
		}
		JetStream struct {
			FileStore struct {
				MaxSize string `yaml:"maxSize"`
			} `yaml:"fileStore"`
		} `yaml:"jetstream"`
		Merge map[string]any
	}
}

// unquoted matches the chart's notation for values that nats.conf must have without quotes, such as
// variables and sizes.
var unquoted = regexp.MustCompile(`"<< (.*) >>"`)

// natsConf returns the configuration that the chart renders from the values, for a release called
// nats.
func (v *chartValues) natsConf(t *testing.T, replicas int) []byte {
	t.Helper()
	routes := make([]string, replicas)
	for i := range routes {
		routes[i] = fmt.Sprintf("nats://nats-%d.nats-headless:6222", i)
	}
	config := map[string]any{
		"server_name": "<< $SERVER_NAME >>", "port": 4222, "http_port": 8222, "pid_file": "/var/run/nats/nats.pid",
		"lame_duck_grace_period": "10s", "lame_duck_duration": "30s",
		"cluster":   map[string]any{"name": "nats", "port": 6222, "no_advertise": v.Config.Cluster.NoAdvertise, "routes": routes},
		"jetstream": map[string]any{"max_memory_store": 0, "store_dir": "/data", "max_file_store": "<< " + v.Config.JetStream.FileStore.MaxSize + " >>"},
	}
	maps.Copy(config, v.Config.Merge)
	var text bytes.Buffer
	e := json.NewEncoder(&text)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	if err := e.Encode(config); err != nil {
		t.Fatal(err)
	}
	return unquoted.ReplaceAll(text.Bytes(), []byte("$1"))
}

// pods runs the image as the chart does: a root for each container, whose volume belongs to the
// group of the pod, and the probes and hooks of the chart. Three servers form a cluster, which
// grows to five by a reload. One is drained, and one has a volume that belongs to root.
const pods = `set -e
mount -t tmpfs none /run
ip link add pods type bridge
ip addr add 10.7.0.1/24 dev pods
ip link set pods up
for i in 0 1 2 3 4 5; do echo "10.7.0.1$i nats-$i.nats-headless"; done > hosts
pod() { # pod NUMBER MODE OWNER: of the volume
	ip netns add nats-$1
	ip link add pod$1 type veth peer name eth0 netns nats-$1
	ip link set pod$1 master pods up
	ip netns exec nats-$1 sh -c "ip link set lo up; ip addr add 10.7.0.1$1/24 dev eth0; ip link set eth0 up"
	mkdir $1
	cp -al image/. $1
	mkdir -p -m 777 $1/var/run/nats
	mkdir -p $1/etc/nats-config
	cp hosts $1/etc/hosts
	cp nats.conf $1/etc/nats-config
	rm -r $1/data
	mkdir -m $2 $1/data
	chown $3 $1/data
	ip netns exec nats-$1 env -i PATH=/usr/local/bin SERVER_NAME=nats-$1 APP_PASSWORD=one ADMIN_PASSWORD=two \
		$(command -v chroot) --userspec=65532:65532 $1 weir --config /etc/nats-config/nats.conf > $1.log 2>&1 &
}
probe() { # probe NUMBER PATH STATUS: until it answers so
	until [ "$(curl -s -o /dev/null -w '%{http_code}' "http://10.7.0.1$1:8222$2")" = $3 ]; do sleep 0.05; done
}
for i in 0 1 2; do pod $i 2775 root:65532; done
for i in 0 1 2; do
	probe $i /healthz 200
	probe $i '/healthz?js-server-only=true' 200
	probe $i '/healthz?js-enabled-only=true' 200
done
cp five.conf nats.conf
for i in 0 1 2; do
	cp five.conf $i/etc/nats-config/nats.conf
	kill -HUP $(cat $i/var/run/nats/nats.pid)
	until grep -q 'Reloaded server configuration' $i.log; do sleep 0.05; done
done
for i in 3 4; do pod $i 2775 root:65532; done
for i in 3 4; do probe $i /healthz 200; done
PATH=/usr/local/bin $(command -v chroot) --userspec=65532:65532 0 nats-server -sl=ldm=/var/run/nats/nats.pid
until grep -q 'Server Exiting' 0.log; do sleep 0.05; done
pod 5 755 root:root
wait $! && exit 1
grep 'user 65532, who must own the directory' 5.log
`

// tryChart runs the image with the values of the manual, as far as that is possible without
// Kubernetes.
func tryChart(t *testing.T, r *release, files []file) {
	if os.Geteuid() != 0 || runtime.GOOS != "linux" {
		t.Skip("this takes users and networks of containers")
	}
	for _, tool := range []string{"ip", "curl", "unshare"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skip(err)
		}
	}
	page, err := os.ReadFile("../docs/kubernetes.md")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(page), "`values.yaml`:\n\n```yaml\n")
	text, _, found := strings.Cut(rest, "```")
	var values chartValues
	if err := yaml.Unmarshal([]byte(text), &values); err != nil || !found {
		t.Fatal(err, found)
	}
	dir := t.TempDir()
	layer, err := r.imageLayer(files)
	if err != nil {
		t.Fatal(err)
	}
	unpack := exec.Command("tar", "--extract", "--preserve-permissions", "--same-owner", "--one-top-level="+filepath.Join(dir, "image"))
	unpack.Stdin = bytes.NewReader(layer)
	if text, err := unpack.CombinedOutput(); err != nil {
		t.Fatalf("%v %s", err, text)
	}
	tryMounts(t, r, filepath.Join(dir, "image"))
	for name, replicas := range map[string]int{"nats.conf": values.Config.Cluster.Replicas, "five.conf": 5} {
		if err := os.WriteFile(filepath.Join(dir, name), values.natsConf(t, replicas), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if text, err := exec.Command("unshare", "--net", "true").CombinedOutput(); err != nil {
		t.Skipf("no network of our own: %v %s", err, text)
	}
	cmd := exec.CommandContext(t.Context(), "timeout", "120", "unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "bash", "-c", pods)
	cmd.Dir = dir
	if text, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, text)
		logs, _ := filepath.Glob(filepath.Join(dir, "*.log")) // the pattern is well-formed
		for _, name := range logs {
			text, _ := os.ReadFile(name)
			t.Logf("%s:\n%s", filepath.Base(name), text[max(0, len(text)-2000):])
		}
	}
}

// tryMounts checks that the server reads a configuration at each path at which the manual says that
// one may be mounted.
func tryMounts(t *testing.T, r *release, image string) {
	t.Helper()
	check := append([]string{image, "/usr/local/bin/weir", "-t"}, r.container()["Cmd"].([]string)...)
	if text, err := exec.Command("chroot", check...).CombinedOutput(); err != nil {
		t.Errorf("default configuration: %v %s", err, text)
	}
	for _, c := range slices.Backward(imageConfigs) {
		if err := os.WriteFile(filepath.Join(image, c.path), []byte("zork: 1"), 0o644); err != nil {
			t.Fatal(err)
		}
		if text, err := exec.Command("chroot", check...).CombinedOutput(); err == nil || !strings.Contains(string(text), " /"+c.path+":1:") {
			t.Errorf("%s is not read: %s", c.path, text)
		}
	}
}
