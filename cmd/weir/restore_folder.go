package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/store/backup"
	"weir/internal/store/offsite"
)

// restoreFolder restores the backup in a folder as a copy, in the account of the user. The nats
// command can give a stream no other name, and the stream's max_age would delete old messages.
func (s *session) restoreFolder(dir string, req *api.BackupsRestoreRequest) error {
	if req.As == "" || !reflect.DeepEqual(req, &api.BackupsRestoreRequest{As: req.As}) {
		return errors.New("--from DIR needs --as NAME, and takes no other choice. To restore the stream itself, run nats backup restore stream DIR")
	}
	head, err := readCopyRequest(dir, req.As)
	if err != nil {
		return err
	}
	archive, err := os.Open(filepath.Join(dir, archiveFile))
	if err != nil {
		return err
	}
	defer archive.Close()
	return s.connected(nil, func() error { return s.uploadCopy(req.As, head, archive) })
}

func (s *session) uploadCopy(name string, head []byte, archive *os.File) error {
	u := &upload{ctx: s.ctx, nc: s.nc, subject: s.login.apiSubject("STREAM.RESTORE." + name), patience: restoreSilence}
	var ready api.StreamRestoreResponse
	if err := u.ask(head, &ready); err != nil {
		return err
	}
	u.subject, u.patience = ready.DeliverSubject, chunkPatience
	sendErr := backup.WriteCopy(u, archive, clock.Now().UnixNano())
	if sendErr != nil {
		u.patience = restoreSilence
	}
	// The empty chunk ends the archive. If that is incomplete, the server drops the stream at once.
	var info api.StreamInfo
	err := u.ask(nil, &info)
	if sendErr != nil {
		return fmt.Errorf("%s: %w", archive.Name(), sendErr)
	}
	if err == nil {
		fmt.Fprintf(s.stdout, "%s restored: %s\n", offsite.Visible(name), base.Counted(info.State.Msgs, "message"))
	}
	return err
}

// readCopyRequest returns the request that begins the restore of a folder under another name.
func readCopyRequest(dir, name string) ([]byte, error) {
	if err := api.CheckName("the copy", name); err != nil {
		return nil, err
	}
	path := filepath.Join(dir, documentFile)
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var head api.StreamRestoreRequest
	if err := json.Unmarshal(text, &head); err != nil {
		return nil, fmt.Errorf("%s: %w. If the store is encrypted, run weir scrub --copy-diverged first", path, err)
	}
	head.Config, head.State.Consumers = backup.CopyConfig(&head.Config, head.State.Bytes, name, "Copy of "+head.Config.Name), 0
	return json.Marshal(&head)
}

const (
	maxChunk = 256 << 10
	// chunkPatience is how long a stream's leader may take to store what it has received.
	chunkPatience = 5 * time.Minute
)

// upload makes the requests of a restore.
type upload struct {
	ctx      context.Context
	nc       *nats.Conn
	subject  string
	patience time.Duration
}

// Write sends a piece of the archive.
func (u *upload) Write(p []byte) (int, error) {
	for chunk := range slices.Chunk(p, int(min(u.nc.MaxPayload(), maxChunk))) {
		answer, err := u.request(chunk)
		if err != nil {
			return 0, err
		}
		if len(answer) > 0 {
			return 0, fmt.Errorf("the server answered %s", answer)
		}
	}
	return len(p), nil
}

// ask makes a request whose answer is a document of the API.
func (u *upload) ask(body []byte, doc any) error {
	answer, err := u.request(body)
	if err != nil {
		return err
	}
	var failed api.Response
	if err := json.Unmarshal(answer, &failed); err == nil && failed.Error != nil {
		return errors.New(failed.Error.Description)
	}
	return json.Unmarshal(answer, doc)
}

func (u *upload) request(body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(u.ctx, u.patience)
	defer cancel()
	m, err := u.nc.RequestWithContext(ctx, u.subject, body)
	switch {
	case u.ctx.Err() != nil:
		return nil, context.Cause(u.ctx)
	case err != nil:
		return nil, fmt.Errorf("JetStream does not answer in this account: %w", err)
	}
	return m.Data, nil
}
