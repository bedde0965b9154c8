package natsstore

import (
	"errors"
	"fmt"
	"path"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/store/backup"
	"weir/internal/store/natsfile"
)

// surveyConsumers finds the consumers and the highest sequence that any of them has delivered.
func (a *Archive) surveyConsumers() error {
	names, err := a.st.store.list(a.st.dir, "obs")
	if err != nil {
		return err
	}
	for _, name := range names {
		if !a.st.store.exists(a.st.dir, "obs", name, "meta.inf") {
			continue
		}
		c, err := a.st.consumer(name)
		var wrongKey *KeyError
		switch {
		case errors.As(err, &wrongKey):
			return err
		case err != nil:
			d := a.damage(path.Join(a.st.dir, "obs", name), err)
			d.Consumer, d.All = name, true
			a.damages = append(a.damages, *d)
		case c.Config.Direct: // Mirrors and sources create their ephemeral consumers again.
		default:
			a.consumers = append(a.consumers, name)
			if c.State.Delivered.Consumer > 0 { // otherwise Delivered is only the start position
				a.delivered = max(a.delivered, c.State.Delivered.Stream)
			}
		}
	}
	return nil
}

// Consumer reads the next consumer.
func (a *Archive) Consumer() (*backup.Consumer, error) {
	if len(a.consumers) == 0 {
		return nil, nil
	}
	name := a.consumers[0]
	a.consumers = a.consumers[1:]
	return a.st.consumer(name)
}

// consumer reads a consumer. If it has no position file, it has not delivered anything.
func (st *Stream) consumer(name string) (*backup.Consumer, error) {
	dir := path.Join(st.dir, "obs", name)
	var doc struct {
		api.ConsumerConfig
		Created time.Time
		Own     string `json:"Name"`
	}
	key, err := st.store.config(&doc, st.Account, dir, st.Config.Name+"."+name, st.Config.Name+"/"+name)
	if err != nil {
		return nil, err
	}
	c := &backup.Consumer{Config: doc.ConsumerConfig, Created: doc.Created}
	if err := c.Settle(name); err != nil {
		return nil, err
	}
	data, err := st.store.read(dir, "o.dat")
	if data == nil || err != nil {
		return c, err
	}
	c.State.Positions, err = natsfile.DecodePositions(key.small(data))
	if err != nil {
		return nil, fmt.Errorf("o.dat: %w", err)
	}
	return c, nil
}

// Consumers returns the stream's consumers, leaving out those that cannot be read.
func (st *Stream) Consumers() (list []*backup.Consumer, err error) {
	names, err := st.store.list(st.dir, "obs")
	for _, name := range names {
		if c, err := st.consumer(name); err == nil && !c.Config.Direct {
			list = append(list, c)
		}
	}
	return list, err
}
