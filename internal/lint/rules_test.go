package lint

import (
	"slices"
	"strings"
)

// folders is the order of the folders below internal. A package may import its own folder and those
// of earlier rows, so that imports point in one direction.
var folders = [][]string{
	{"base"},
	{"protocol", "host"},
	{"config", "state", "raft"},
	{"auth", "store"},
	{"router"},
	{"links"},
	{"jetstream"},
	{"clients"},
	{"monitoring"},
	{"server"},
	{"sim"},
}

// orders lists the folders whose packages may import only packages that come earlier in their row.
// Packages of other folders may import each other freely. "." is the folder's own package.
var orders = map[string][]string{
	"links":     {"sockets", "origin", "websocket", "rpc", "textlink", "cluster", "gateway", "leaf"},
	"jetstream": {"peers", "members", "quota", "balance", "leaderchange", "pulls", "runner", "ackpublish", "stores", "durables", "metagroup", "mirrors", "deadletters", "ingest", "replica", ".", "nodetest", "export", "takeover", "jobs", "jsroute", "backups", "configured", "jsapi", "endtoend"},
}

// narrow lists the packages that may import less than their folder allows, each with all of its
// allowed imports.
var narrow = map[string][]string{
	"":                            {"internal/base", "internal/config", "internal/host/logging", "internal/server"}, // programs embed it
	"internal/monitoring/console": {"internal/base", "internal/protocol"},                                           // its logins are ordinary clients
}

// unimported are the packages that no other one imports, except for tests.
var unimported = []string{"internal/sim", "internal/lint", "cmd/weir"}

// pure are the packages that hold replicated state: the same entries give the
// same state on every node, so they have no goroutine, lock, clock, randomness,
// file or socket of their own.
var pure = []string{"internal/state/stream", "internal/state/consumer", "internal/state/groupstate", "internal/state/meta"}

// impure lists the packages that a pure package may not import, including the packages below them.
var impure = []string{"net", "os", "sync", "context", "runtime", "testing", "syscall", "io/fs", "crypto/rand",
	"github.com/cockroachdb/pebble", "go.etcd.io/raft"}

// restricted are the modules that only some packages may import.
var restricted = []struct {
	module string
	except string // a package below module that all may import
	users  []string
}{
	{"github.com/cockroachdb/pebble/v2", "github.com/cockroachdb/pebble/v2/vfs", []string{"internal/store/msgstore"}},
	{"go.etcd.io/raft/v3", "", []string{"internal/raft/raftlog", "internal/raft/rafthost"}},
	{"github.com/pires/go-proxyproto", "", []string{"internal/clients/conn"}},
	{"github.com/minio/minio-go/v7", "", []string{"internal/store/bucket"}},
	// The console's logins are ordinary clients, and so are commands.
	{"github.com/nats-io/nats.go", "", []string{"internal/sim", "internal/monitoring/console", "cmd/weir"}},
}

// banned lists the calls that only some places may make. Everywhere else the clock, network,
// randomness or file system is passed in, so that tests control it.
var banned = []struct {
	pkg    string
	names  []string // nil is every function but those of except
	except []string
	users  []string // packages, or files
	why    string
}{
	{
		pkg:   "time",
		names: []string{"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "NewTimer", "NewTicker", "Tick"},
		users: []string{"internal/base"},
		why:   "take a base.Clock",
	},
	{
		pkg: "net",
		names: []string{"Listen", "ListenTCP", "ListenConfig", "Dial", "DialTCP", "DialTimeout", "Dialer",
			"DefaultResolver", "LookupHost", "LookupIP", "InterfaceAddrs"},
		users: []string{"internal/base/network.go", "internal/host/logging", "cmd/weir"},
		why:   "take a base.Network",
	},
	{
		pkg:   "crypto/tls",
		names: []string{"Listen", "Dial", "DialWithDialer", "Dialer"},
		why:   "take a base.Network",
	},
	{
		pkg:   "net/http",
		names: []string{"DefaultTransport", "DefaultClient", "Get", "Head", "Post", "PostForm", "ListenAndServe", "ListenAndServeTLS"},
		users: []string{"internal/base/network.go", "cmd/weir"},
		why:   "take base.HTTPTransport",
	},
	{
		pkg:    "math/rand",
		except: []string{"New", "NewSource", "NewZipf", "Rand", "Source", "Source64", "Zipf"},
		why:    "take a *rand.Rand",
	},
	{
		pkg:    "math/rand/v2",
		except: []string{"New", "NewPCG", "NewChaCha8", "NewZipf", "Rand", "Source", "PCG", "ChaCha8", "Zipf"},
		why:    "take a *rand.Rand",
	},
	{
		pkg: "os",
		names: []string{"Open", "OpenFile", "Create", "CreateTemp", "ReadFile", "WriteFile", "ReadDir", "Remove",
			"RemoveAll", "Rename", "Mkdir", "MkdirAll", "MkdirTemp", "Stat", "Lstat", "Truncate", "Chmod", "Link",
			"Symlink", "DirFS", "OpenRoot"},
		users: []string{"internal/config/load.go", "internal/config/certificates.go", "internal/host/logging", "cmd/weir"},
		why:   "take a vfs.FS",
	},
	{
		pkg:   "github.com/cockroachdb/pebble/v2/vfs",
		names: []string{"IsNoSpaceError"},
		users: []string{"internal/host/diskwatch/room.go"},
		why:   "take diskwatch.LacksRoom, which also knows quotas",
	},
	{
		pkg:   "runtime",
		names: []string{"GOMAXPROCS"},
		users: []string{"internal/host/limits", "internal/host/scheduler"},
		why:   "take limits.Processors: GOMAXPROCS is 1 while there is little to do",
	},
	{
		pkg:   "fmt",
		names: []string{"Print", "Printf", "Println"},
		why:   "take a base.Logger or an io.Writer",
	},
	{
		pkg:   "log",
		names: []string{"Print", "Printf", "Println", "Fatal", "Fatalf", "Fatalln", "Panic", "Panicf", "Panicln"},
		why:   "take a base.Logger",
	},
}

const (
	maxFunctionLines = 70
	maxFileLines     = 600
	maxCommentWidth  = 100 // a tab counts for 4
)

// oversized are the functions ("file.go: name") and files that are longer, each
// with the reason.
var oversized = map[string]string{}

// rowOf returns the row of folders that a package is in, or -1.
func rowOf(dir string) int {
	folder, _, _ := strings.Cut(strings.TrimPrefix(dir, "internal/"), "/")
	return slices.IndexFunc(folders, func(row []string) bool { return slices.Contains(row, folder) })
}

// placeOf returns a package's folder and its place in the order of that folder. The place is -1 if
// the folder has an order that lacks the package.
func placeOf(dir string) (folder string, place int) {
	folder, rest, _ := strings.Cut(strings.TrimPrefix(dir, "internal/"), "/")
	order, ordered := orders[folder]
	if !ordered {
		return folder, 0
	}
	name, _, _ := strings.Cut(rest, "/")
	if name == "" {
		name = "."
	}
	return folder, slices.Index(order, name)
}

// hasRule reports whether the tables above have a place for a package.
func hasRule(dir string) bool {
	if !strings.HasPrefix(dir, "internal/") {
		return dir == "" || dir == "weirtest" || dir == "cmd/weir"
	}
	_, place := placeOf(dir)
	return dir == "internal/lint" || rowOf(dir) >= 0 && place >= 0
}

// within says that path is root or below it.
func within(path, root string) bool {
	return path == root || strings.HasPrefix(path, root+"/")
}

func withinAny(path string, roots []string) bool {
	return slices.ContainsFunc(roots, func(root string) bool { return within(path, root) })
}

// mayImport says whether the package at dir may import the one at target, both
// relative to the module.
func mayImport(dir, target string) bool {
	if allowed, ok := narrow[dir]; ok {
		return withinAny(target, allowed) || within(target, dir) && dir != ""
	}
	if withinAny(target, unimported) {
		return false
	}
	if !strings.HasPrefix(dir, "internal/") {
		return true // the program
	}
	from, place := placeOf(dir)
	to, earlier := placeOf(target)
	if from == to {
		return earlier <= place
	}
	return rowOf(target) >= 0 && rowOf(target) < rowOf(dir)
}
