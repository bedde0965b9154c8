package natsstore

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"weir/internal/state/msg"
	"weir/internal/store/natsfile"
)

// Position is the end of a Raft group's log. The replica with the highest position has all
// acknowledged entries.
type Position struct {
	Term  uint64 `json:"term,omitempty"`
	Index uint64 `json:"index,omitempty"`
}

// Compare orders positions.
func (p Position) Compare(q Position) int {
	return cmp.Or(cmp.Compare(p.Term, q.Term), cmp.Compare(p.Index, q.Index))
}

// group is a server's member of a Raft group. It has
//
//	meta.inf, msgs/             the log: a store like a stream's, whose sequences are indexes
//	snapshots/snap.TERM.INDEX   term, index, length of the peers (4 bytes), peers, data, checksum
//	peers.idx                   size of the group (4 bytes), number of ids (4 bytes), ids, 2 bytes
type group struct {
	name     string
	snapshot []byte // the data of the newest snapshot
	at       Position
	end      Position
	commands [][]byte // the commands after the snapshot
}

// groupsDir is the directory of all Raft groups, inside the system account's directory.
const groupsDir = "_js_"

// metaGroup is the group that knows all streams.
const metaGroup = "_meta_"

// groups finds the directory of the Raft groups; empty if the server was in no cluster.
func (s *Store) groups() (string, error) {
	accounts, err := s.list()
	for _, account := range accounts {
		if dir := path.Join(account, groupsDir); s.exists(dir, metaGroup) {
			return dir, nil
		}
	}
	return "", err
}

// group reads a Raft group. It keeps the group's commands only if commands is true.
func (s *Store) group(dir, name string, commands bool) (*group, error) {
	g := &group{name: name}
	if err := g.readSnapshot(s, path.Join(dir, name)); err != nil {
		return nil, err
	}
	key, err := s.key(name, name, dir, name, "meta.key")
	if err != nil {
		return nil, err
	}
	log := &Stream{Account: name, store: s, dir: path.Join(dir, name), key: key, isLog: true}
	log.Config.Name = name
	a := log.Open()
	if _, err := a.State(); err != nil {
		return nil, err
	}
	g.end = g.at
	for {
		var m msg.Message
		ok, err := a.Message(&m)
		if err != nil {
			return nil, err
		}
		if !ok {
			return g, nil
		}
		if m.Seq <= g.at.Index {
			continue
		}
		term, list, err := decodeEntry(m.Data)
		if err != nil {
			return nil, fmt.Errorf("entry %d of %s: %w", m.Seq, s.path(dir, name), err)
		}
		g.end = Position{term, m.Seq}
		if commands {
			g.commands = append(g.commands, list...)
		}
	}
}

func (g *group) readSnapshot(s *Store, dir string) error {
	names, err := s.list(dir, "snapshots")
	if err != nil {
		return err
	}
	newest := ""
	for _, name := range names {
		parts := strings.Split(name, ".")
		if len(parts) != 3 || parts[0] != "snap" {
			continue
		}
		term, wrongTerm := strconv.ParseUint(parts[1], 10, 64)
		index, wrongIndex := strconv.ParseUint(parts[2], 10, 64)
		if at := (Position{term, index}); wrongTerm == nil && wrongIndex == nil && at.Compare(g.at) >= 0 {
			g.at, newest = at, name
		}
	}
	if newest == "" {
		return nil
	}
	data, err := s.read(dir, "snapshots", newest)
	if err != nil {
		return err
	}
	const head, tail = 8 + 8 + 4, len(natsfile.Checksum{})
	if len(data) < head+tail || natsfile.SumOf(g.name, data[:len(data)-tail]) != natsfile.Checksum(data[len(data)-tail:]) {
		return fmt.Errorf("%s: %w", s.path(dir, "snapshots", newest), natsfile.ErrSum)
	}
	peers := int(binary.LittleEndian.Uint32(data[head-4:]))
	if rest := data[head : len(data)-tail]; peers >= 0 && peers <= len(rest) {
		g.snapshot = rest[peers:]
	}
	return nil
}

// decodeEntry reads an entry of a log: leader (8 characters), term, commit, previous term and index
// (8 bytes each), number of parts (2 bytes), parts. A part is its length (4 bytes), its kind, which
// the length counts, and data. Kind 0 is a command.
func decodeEntry(data []byte) (term uint64, commands [][]byte, err error) {
	const head = 8 + 4*8 + 2
	if len(data) < head {
		return 0, nil, errEntry
	}
	term = binary.LittleEndian.Uint64(data[8:])
	parts := binary.LittleEndian.Uint16(data[head-2:])
	rest := data[head:]
	for range parts {
		if len(rest) < 5 {
			return 0, nil, errEntry
		}
		length := int(binary.LittleEndian.Uint32(rest))
		if length < 1 || length > len(rest)-4 {
			return 0, nil, errEntry
		}
		if part := rest[4 : 4+length]; part[0] == 0 && len(part) > 1 {
			commands = append(commands, bytes.Clone(part[1:]))
		}
		rest = rest[4+length:]
	}
	return term, commands, nil
}

var errEntry = errors.New("it is shorter than it says")

// peers lists the ids of the servers that were in the cluster.
func (s *Store) peers(dir string) ([]string, error) {
	data, err := s.read(dir, metaGroup, "peers.idx")
	if err != nil || len(data) < 8 {
		return nil, err
	}
	var ids []string
	for rest := data[8:]; len(rest) >= 8 && len(ids) < int(binary.LittleEndian.Uint32(data[4:])); rest = rest[8:] {
		ids = append(ids, string(rest[:8]))
	}
	slices.Sort(ids)
	return ids, nil
}
