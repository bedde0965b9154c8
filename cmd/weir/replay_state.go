package main

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"weir/internal/base"
	"weir/internal/host/hostfs"
	"weir/internal/protocol/api"
	"weir/internal/state/stream"
)

// replayState is the progress of weir replay, as its file has it. Message ids alone would not do:
// the target forgets them after its duplicate window, and a queue forgets the jobs themselves.
type replayState struct {
	// Command identifies the two streams and the flags that choose messages.
	Command string `json:"command"`
	// Run begins the ids of the messages.
	Run   string    `json:"run"`
	Began time.Time `json:"began"`
	Ended time.Time `json:"ended,omitzero"`
	// The run covers the sequences from First to Last. Those below Next are done, except for Open.
	First uint64   `json:"first"`
	Next  uint64   `json:"next"`
	Last  uint64   `json:"last"`
	Open  []uint64 `json:"open,omitempty"`
	// Sent is when the messages in Open were first sent, if they may be stored.
	Sent   time.Time    `json:"sent,omitzero"`
	Counts replayCounts `json:"counts"`
}

// replayCounts counts what was published, and the schedules that were left out for each reason.
type replayCounts struct {
	Messages, Schedules          int
	NotAsked, Existing, Outdated int
	Parked                       int      // belong to the parents of flows
	InDoubt                      []uint64 // see settleDoubts
}

func (n *replayCounts) add(published *api.StoredMsg) {
	if stream.IsSchedule(published.Header) {
		n.Schedules++
	} else {
		n.Messages++
	}
}

func newReplayState(first, last uint64) replayState {
	return replayState{Run: "replay-" + rand.Text(), Began: clock.Now(), First: first, Next: first, Last: last}
}

// replayMemory is for how long a finished run keeps the same command from publishing again. Later,
// a flag such as --since 1h means other messages.
const replayMemory = time.Hour

// loadState reads the state of an earlier run of the same command, and reports whether it counts.
func (c *replayCommand) loadState(source, target *api.StreamInfo) (continues bool, err error) {
	typed := func(flag string) string { return c.flags.Lookup(flag).Value.String() }
	command := []any{c.source, source.Created, c.target, target.Created, c.filter, typed("since"), typed("until"), c.fromSeq, c.toSeq, c.schedules}
	c.command = fmt.Sprintf("%x", sha256.Sum256(base.JSON(command)))[:32]
	if c.statePath == "" {
		cache, err := os.UserCacheDir()
		if err != nil {
			return false, fmt.Errorf("no place to note the progress: %w. Name a file with --state-file", err)
		}
		c.statePath = filepath.Join(cache, "weir", "replay-"+c.command+".json")
	}
	text, err := hostfs.ReadFile(c.disk, c.statePath)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &c.state)
	}
	if err == nil && c.state.Command != c.command {
		err = errors.New("it belongs to other streams or flags")
	}
	if err != nil {
		return false, fmt.Errorf("the progress in %s cannot be used: %w", c.statePath, err)
	}
	isForgotten := !c.state.Ended.IsZero() && clock.Now().Sub(c.state.Ended) > replayMemory
	return !c.again && !isForgotten, nil
}

func (c *replayCommand) saveState() error {
	if c.dryRun {
		return nil
	}
	c.state.Command = c.command
	err := c.disk.MkdirAll(filepath.Dir(c.statePath), 0o700)
	if err == nil {
		err = hostfs.WriteFile(c.disk, c.statePath, base.JSON(&c.state))
	}
	if err != nil {
		return fmt.Errorf("cannot note the progress; --state-file names another file: %w", err)
	}
	return nil
}

// settleDoubts gives up the messages that got no answer, if the target may have forgotten their ids
// before they arrive again. The report names them.
func (c *replayCommand) settleDoubts() {
	s := &c.state
	if !s.Sent.IsZero() && clock.Now().Sub(s.Sent)+replayAckTime > c.targetConfig.Duplicates {
		s.Counts.InDoubt = append(s.Counts.InDoubt, s.Open...)
		s.Open, s.Sent = nil, time.Time{}
	}
}
