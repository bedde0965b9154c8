package offsite

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"weir/internal/protocol/api"
)

// ID identifies the incarnation of a stream that backups belong to.
type ID struct {
	Account, Stream string
	// Cluster is the ID of the cluster's meta group, and Group is the number of the stream's Raft
	// group there.
	Cluster string
	Group   uint64
}

// String is unique among the streams of all clusters.
func (id ID) String() string { return id.dir() }

func (id ID) dir() string {
	return streamDir(id.Account, id.Stream) + element(fmt.Sprintf("%s-%d", strings.ToLower(id.Cluster), id.Group)) + "/"
}

func streamDir(account, stream string) string { return element(account) + "/" + element(stream) + "/" }

const (
	maxElement = 200
	// A short hash distinguishes names that differ only in case. A long hash replaces the end of a
	// name that is too long.
	shortHash = 8
	longHash  = 32
)

// devices matches the names that Windows reserves for devices, whatever extension follows.
var devices = regexp.MustCompile(`^(?i)(con|prn|aux|nul|com\d|lpt\d)$`)

// element encodes a name as one path element that every service and file system accepts, including
// those that ignore case. Characters other than letters, digits, "-" and "_" become "=" and two
// hexadecimal digits.
func element(name string) string {
	var b strings.Builder
	for i := range len(name) {
		c := name[i]
		switch {
		case i == 0 && devices.MatchString(name), !isPlain(c):
			fmt.Fprintf(&b, "=%02x", c)
		default:
			b.WriteByte(c)
		}
	}
	out := b.String()
	sum := sha256.Sum256([]byte(name))
	switch {
	case len(out) > maxElement:
		return out[:maxElement-longHash-1] + "." + hex.EncodeToString(sum[:])[:longHash]
	case out != strings.ToLower(out):
		return out + "." + hex.EncodeToString(sum[:])[:shortHash]
	}
	return out
}

func isPlain(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '-' || c == '_'
}

// isPlainName reports whether text consists only of letters, digits, "-", "_" and the extra
// characters.
func isPlainName(text string, extra ...rune) bool {
	return !strings.ContainsFunc(text, func(r rune) bool {
		return (r > unicode.MaxASCII || !isPlain(byte(r))) && !slices.Contains(extra, r)
	})
}

// checkNames refuses the names of a stream that no server can have saved.
func checkNames(account, stream string) error {
	if account == "" || strings.ContainsFunc(account, unicode.IsControl) {
		return unreadable(fmt.Sprintf("%.80q cannot be the name of an account", account))
	}
	if err := api.CheckName("a stream", stream); err != nil {
		return unreadable(err.Error())
	}
	return nil
}

// Visible returns a name from a bucket for a log or a terminal. A name with characters that cannot
// be printed is quoted.
func Visible(name string) string {
	if strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return strconv.Quote(name)
	}
	return name
}

// nameOf decodes the name in a path element. It returns false if the element holds only part of the
// name.
func nameOf(element string) (string, bool) {
	plain, hash, _ := strings.Cut(element, ".")
	if len(hash) == longHash {
		return "", false
	}
	var b strings.Builder
	for i := 0; i < len(plain); i++ {
		if plain[i] != '=' {
			b.WriteByte(plain[i])
			continue
		}
		if i+3 > len(plain) {
			return "", false
		}
		c, err := strconv.ParseUint(plain[i+1:i+3], 16, 8)
		if err != nil {
			return "", false
		}
		b.WriteByte(byte(c))
		i += 2
	}
	return b.String(), true
}

// These are the kinds of objects. An object's name begins with its kind.
const (
	kindBackup   = "backup"
	kindBegun    = "begun"
	kindPart     = "part"
	kindDeleted  = "deleted"
	kindFrom     = "from"
	kindPurged   = "purged"
	kindRestored = "restored"
	kindSettled  = "settled"
)

// Point is the information in the name of a backup.
type Point struct {
	History uint64
	Index   uint64 // index in the stream's log
	Time    time.Time
}

const timeLayout = "20060102T150405Z"

func (p Point) name(kind, random string) string {
	return fmt.Sprintf("%s-%04d-%020d-%s-%s", kind, p.History, p.Index, p.Time.UTC().Format(timeLayout), random)
}

// orderOf returns the sort key for the backups of an incarnation, complete or not. It is the
// object's name without its kind.
func orderOf(name string) string {
	_, rest, _ := strings.Cut(name[strings.LastIndexByte(name, '/')+1:], "-")
	return rest
}

// parseObject parses the name of an object within its incarnation. ok says that the name has a
// point, as those of backups do.
func parseObject(name string) (kind string, p Point, ok bool) {
	kind, rest, _ := strings.Cut(name, "-")
	if kind != kindBackup && kind != kindBegun && kind != kindSettled {
		return kind, p, false
	}
	fields := strings.Split(rest, "-")
	if len(fields) != 4 {
		return kind, p, false
	}
	var errs [3]error
	p.History, errs[0] = strconv.ParseUint(fields[0], 10, 64)
	p.Index, errs[1] = strconv.ParseUint(fields[1], 10, 64)
	p.Time, errs[2] = time.Parse(timeLayout, fields[2])
	return kind, p, errs == [3]error{}
}

// stampOf returns a time for the name of a mark, and parseStamp reads it.
func stampOf(t time.Time) string { return strconv.FormatInt(t.UnixNano(), 10) }

func parseStamp(text string) (t time.Time, ok bool) {
	n, err := strconv.ParseInt(text, 10, 64)
	return time.Unix(0, n), err == nil
}
