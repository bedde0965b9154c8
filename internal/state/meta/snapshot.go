package meta

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"

	"weir/internal/base"
)

// An encoded image of the state consists of a magic word, a version, the CRC32C of the body, and
// the body in JSON. All lists are sorted, so equal states have equal images.
const (
	snapshotMagic   = "weirmeta"
	snapshotVersion = 1
	// formatVersion is the version of an image with a Format, which 0.5.0 would overlook.
	formatVersion  = 2
	snapshotHeader = len(snapshotMagic) + 1 + 4
)

// Image is a snapshot of a State. Later commands do not change it.
type Image struct {
	Applied     uint64         `json:"applied"`
	ClusterID   string         `json:"cluster_id"`
	Format      int            `json:"format,omitempty"`
	NextGroup   base.GroupID   `json:"next_group"`
	NextReplica base.ReplicaID `json:"next_replica"`
	Nodes       []*Node        `json:"nodes"`
	Streams     []*Assignment  `json:"streams"`
	Healing
}

// Image returns a snapshot of the state. That is quick. Encoding it takes longer, but does not read
// the state.
func (s *State) Image() *Image {
	im := &Image{Applied: s.applied, ClusterID: s.clusterID, Format: s.format, NextGroup: s.nextGroup, NextReplica: s.nextReplica, Healing: s.healing}
	im.Nodes = slices.SortedFunc(maps.Values(s.nodes), func(a, b *Node) int { return cmp.Compare(a.Name, b.Name) })
	for _, id := range s.groupIDs() {
		im.Streams = append(im.Streams, s.groups[id])
	}
	return im
}

// Encode returns the image in the form that Restore reads.
func (im *Image) Encode() []byte {
	sealed := seal(base.JSON(im))
	if im.Format != 0 {
		sealed[len(snapshotMagic)] = formatVersion
	}
	return sealed
}

// seal puts the header before the body of an image.
func seal(body []byte) []byte {
	buf := make([]byte, 0, snapshotHeader+len(body))
	buf = append(buf, snapshotMagic...)
	buf = append(buf, snapshotVersion)
	buf = binary.BigEndian.AppendUint32(buf, base.Checksum(body))
	return append(buf, body...)
}

// Restore reads an image. An error is marked as corruption unless the image is
// of a newer version.
func Restore(data []byte) (*State, error) {
	if len(data) < snapshotHeader || string(data[:len(snapshotMagic)]) != snapshotMagic {
		return nil, base.Corruptf("not an image of the meta state: %d bytes", len(data))
	}
	if v := data[len(snapshotMagic)]; v != snapshotVersion && v != formatVersion {
		return nil, fmt.Errorf("image of the meta state of version %d: want up to %d", v, formatVersion)
	}
	body := data[snapshotHeader:]
	want := binary.BigEndian.Uint32(data[snapshotHeader-4:])
	if got := base.Checksum(body); got != want {
		return nil, base.Corruptf("image of the meta state: checksum %08x, want %08x", got, want)
	}
	var im Image
	if err := json.Unmarshal(body, &im); err != nil {
		return nil, base.Corruptf("image of the meta state: %w", err)
	}
	s := New()
	s.applied, s.clusterID, s.nextGroup, s.nextReplica = im.Applied, im.ClusterID, im.NextGroup, im.NextReplica
	s.healing, s.format = im.Healing, im.Format
	for _, n := range im.Nodes {
		if n == nil || s.nodes[n.Name] != nil || s.byNode[n.ID] != nil {
			return nil, base.Corruptf("image of the meta state: node %+v stands twice", n)
		}
		s.nodes[n.Name], s.byNode[n.ID] = n, n
	}
	for _, a := range im.Streams {
		if a == nil {
			return nil, base.Corruptf("the meta snapshot has an empty stream entry")
		}
		if err := a.setConfig(a.RawConfig); err != nil {
			return nil, base.Corruptf("image of the meta state: stream %s %s: %w", a.Account, a.Name, err)
		}
		if s.groups[a.Group] != nil || s.Stream(a.Account, a.Name) != nil {
			return nil, base.Corruptf("image of the meta state: stream %s %s stands twice", a.Account, a.Name)
		}
		s.attach(a, false)
	}
	return s, nil
}

// Hash returns a hash that is the same for equal states with equal Applied.
func (s *State) Hash() uint64 {
	h := fnv.New64a()
	h.Write(s.Image().Encode())
	return h.Sum64()
}
