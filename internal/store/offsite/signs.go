package offsite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"weir/internal/store/bucket"
)

// signsDir has a folder for each cluster. No account has a folder of this name, see element.
const signsDir = "=clusters/"

// Sign is a server's sign of life. The server rewrites it regularly, so that the bucket shows until
// when a cluster was running, and whether all its servers use the same location.
type Sign struct {
	Cluster string `json:"-"` // the cluster's ID
	Server  string `json:"-"` // the server's ID
	// Name is the name of the cluster, or of a standalone server.
	Name string `json:"name"`
	// Time is when the server wrote the sign. Signs of releases up to 0.4.0 lack it.
	Time time.Time `json:"time,omitzero"`
	// Process is a random value chosen at each start of the server.
	Process string `json:"process"`
	// Peers maps the IDs of the other servers that report writing signs to their names.
	Peers map[string]string `json:"peers,omitempty"`
}

func (s *Sign) name() string { return signsDir + strings.ToLower(s.Cluster) + "/" + s.Server }

func parseSign(object string) (cluster, server string, ok bool) {
	cluster, server, ok = strings.Cut(strings.TrimPrefix(object, signsDir), "/")
	return cluster, server, ok && isPlainName(cluster) && isPlainName(server)
}

// SignPause is the longest time between two signs of a server.
const SignPause = time.Minute

// signPatience is how far the sign of a running server may lag behind another sign.
const signPatience = 5 * SignPause

// Company describes the other signs that a server finds next to its own.
type Company struct {
	// Missing names the peers whose signs are not there.
	Missing []string
	// Others describes the other clusters that are running.
	Others []string
	// Twin is true if another process has written the sign of this server.
	Twin bool
}

// Signer writes the signs of one server. It is not for concurrent use.
type Signer struct {
	store *Store
	first time.Time // time of the first sign, on the bucket's clock
}

// Signer returns a Signer that has written nothing yet.
func (s *Store) Signer() *Signer { return &Signer{store: s} }

// Sign writes a sign, and looks for those of other servers.
func (w *Signer) Sign(ctx context.Context, own *Sign) (found Company, err error) {
	s := w.store
	if !w.first.IsZero() {
		was, err := s.readSign(ctx, own.name())
		found.Twin = err == nil && was.Process != own.Process
	}
	if err := s.putJSON(ctx, own.name(), own); err != nil {
		return found, err
	}
	all, err := s.listClusters(ctx)
	if err != nil {
		return found, err
	}
	c := all.of(strings.ToLower(own.Cluster))
	i := slices.IndexFunc(c.signs, func(o bucket.Object) bool { return o.Name == own.name() })
	if i < 0 {
		return found, errors.New(own.name() + " was written, and is not in the list")
	}
	now := c.signs[i].Modified
	if w.first.IsZero() {
		w.first = now
	}
	found.Missing = c.missing(own.Peers, now)
	for _, other := range all {
		if other != c && other.touched.After(w.first) && now.Sub(other.touched) < signPatience {
			found.Others = append(found.Others, s.label(ctx, other))
		}
	}
	slices.Sort(found.Others)
	return found, nil
}

// dateSigns replaces the bucket's times of a cluster's signs with the times in the signs. A sign
// without a time counts as the latest. If no sign has a time, all keep those of the bucket.
func (s *Store) dateSigns(ctx context.Context, c *cluster) error {
	times := make([]time.Time, len(c.signs))
	for i, o := range c.signs {
		sign, err := s.readSign(ctx, o.Name)
		if bucket.MayPass(err) {
			return err
		}
		times[i], c.seen = sign.Time, later(c.seen, sign.Time)
	}
	if c.seen.IsZero() {
		c.seen = c.touched
		return nil
	}
	for i := range c.signs {
		c.signs[i].Modified = cmp.Or(times[i], c.seen)
	}
	return nil
}

// missing names the servers that had no recent sign at a time.
func (c *cluster) missing(servers map[string]string, at time.Time) (names []string) {
	for id, name := range servers {
		isThere := slices.ContainsFunc(c.signs, func(o bucket.Object) bool {
			_, server, _ := parseSign(o.Name)
			return server == id && at.Sub(o.Modified) < signPatience
		})
		if !isThere {
			names = append(names, Visible(name))
		}
	}
	slices.Sort(names)
	return names
}

// lastSign reads the newest sign of a cluster. It is empty if there is none that can be read.
func (s *Store) lastSign(ctx context.Context, c *cluster) (sign Sign, at time.Time) {
	if len(c.signs) == 0 {
		return sign, at
	}
	last := slices.MaxFunc(c.signs, func(a, b bucket.Object) int { return a.Modified.Compare(b.Modified) })
	sign, _ = s.readSign(ctx, last.Name) // errors are ignored, because a sign is only informative
	return sign, last.Modified
}

func (s *Store) readSign(ctx context.Context, name string) (sign Sign, err error) {
	err = s.getJSON(ctx, name, &sign)
	return sign, err
}

// label returns the ID of a cluster, with its name if that is known.
func (s *Store) label(ctx context.Context, c *cluster) string {
	if sign, _ := s.lastSign(ctx, c); sign.Name != "" {
		return fmt.Sprintf("%s (%.64s)", ShortID(c.id), Visible(sign.Name))
	}
	return ShortID(c.id)
}
