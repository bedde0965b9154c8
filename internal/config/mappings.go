package config

import (
	"strconv"
	"strings"

	"weir/internal/config/syntax"
	"weir/internal/protocol/subject"
)

// Mapping sends messages that clients publish to a subject to other subjects.
type Mapping struct {
	Subject      string // perhaps with wildcards
	Destinations []Destination
}

// Destination is a subject, or a subject transform, that gets a share of the messages.
type Destination struct {
	Subject string `key:"destination" json:"subject"`
	Weight  int    `read:"percent" json:"weight"` // in percent
	// Cluster is the cluster whose servers use the destination. If it is empty, the destination is
	// for all clusters that have no destinations of their own.
	Cluster string `read:"name" json:"cluster,omitempty"`
}

// DestinationsIn are the destinations that servers of a cluster use.
func (m *Mapping) DestinationsIn(cluster string) (list []Destination) {
	for _, want := range [...]string{cluster, ""} {
		for _, dest := range m.Destinations {
			if dest.Cluster == want {
				list = append(list, dest)
			}
		}
		if len(list) > 0 {
			break
		}
	}
	return list
}

func readMappings(d *decoder, f *field) ([]Mapping, bool) {
	if !d.is(f, syntax.KindBlock) {
		return nil, false
	}
	var list []Mapping
	for _, mf := range f.Value.Fields.Fields {
		if mf.Used && mf.Value.Kind != syntax.KindString && mf.Value.Kind != syntax.KindBlock && mf.Value.Kind != syntax.KindList {
			continue // a variable, such as a weight
		}
		m := Mapping{Subject: mf.Key}
		if !d.expand(mf.Pos, "", &m.Subject) {
			continue
		}
		if !subject.Valid(m.Subject) {
			d.faults.Addf(mf.Pos, "mapping of the invalid subject %q", mf.Key)
			continue
		}
		d.warnOfFunction(mf, m.Subject)
		before := len(d.faults)
		d.readDestinations(mf, &m)
		for i := range m.Destinations {
			d.expand(mf.Pos, "", &m.Destinations[i].Subject)
		}
		if len(d.faults) == before {
			d.checkDestinations(mf, &m)
		}
		list = append(list, m)
	}
	return list, true
}

func (d *decoder) readDestinations(f *field, m *Mapping) {
	read := func(v *value) {
		dest := Destination{Weight: -1}
		before := len(d.faults)
		schemaOf[Destination](blockMappings, nil).decode(d, v.Fields, &dest)
		if len(d.faults) > before {
			return
		}
		if dest.Subject == "" || dest.Weight < 0 {
			d.faults.Addf(v.Pos, "a destination of mapping %q needs destination and weight", m.Subject)
			return
		}
		m.Destinations = append(m.Destinations, dest)
	}
	switch f.Value.Kind {
	case syntax.KindString:
		m.Destinations = []Destination{{Subject: f.Value.Text, Weight: 100}}
	case syntax.KindBlock:
		read(f.Value)
	default:
		readBlocks(d, f, read)
	}
}

// readPercent reads 25, "25" or 25%.
func readPercent(d *decoder, f *field) (int, bool) {
	if f.Value.Kind == syntax.KindString || f.Value.Kind == syntax.KindInt {
		if n, err := strconv.Atoi(strings.TrimSuffix(f.Value.Text, "%")); err == nil && n >= 0 && n <= 100 {
			return n, true
		}
	}
	d.fault(f, "must be a share from 0 to 100%%, not %s", syntax.Describe(f.Value))
	return 0, false
}

// checkDestinations compiles the destinations and adds up their weights.
func (d *decoder) checkDestinations(f *field, m *Mapping) {
	weights, seen := map[string]int{}, map[Destination]bool{}
	for _, dest := range m.Destinations {
		if _, err := subject.NewRandomTransform(m.Subject, dest.Subject, func(int) int { return 0 }); err != nil {
			d.faults.Addf(f.Pos, "mapping of %q to %q: %v", m.Subject, dest.Subject, err)
		}
		weights[dest.Cluster] += dest.Weight
		if weights[dest.Cluster] > 100 {
			d.faults.Addf(f.Pos, "mapping of %q: the weights are more than 100%%", m.Subject)
		}
		same := Destination{Subject: dest.Subject, Cluster: dest.Cluster}
		if seen[same] {
			d.faults.Addf(f.Pos, "mapping of %q has the destination %q twice", m.Subject, dest.Subject)
		}
		seen[same] = true
	}
}
