package jsapi

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/backups"
	"weir/internal/links/rpc"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/meta"
)

// methodSaveNow asks a server to back up the streams that it leads.
var methodSaveNow = rpc.Method[backups.Now, backups.Outcomes]{Number: 47, Limit: 3 * time.Second}

// maxUnsaved is how many unsaved streams an answer lists by name.
const maxUnsaved = 50

// backupsSave answers $JS.API.BACKUPS.SAVE on the meta leader. It makes the leaders back up the
// account's streams immediately, or all streams for the system account. The answer reports their
// progress. nats-server has no such request.
func backupsSave(c *call) *apierr.Error {
	var req api.BackupsSaveRequest
	if !isEmpty(c.Body) {
		if err := c.decode(&req); err != nil {
			return err
		}
	}
	if err := chooseAccount(c, &req.Account); err != nil {
		return err
	}
	now := &backups.Now{Account: req.Account, Streams: req.Streams, Waited: max(req.Waited, 0)}
	streams, err := streamsToSave(c.svc, now)
	if err != nil {
		return badBackupsRequest(err)
	}
	outcomes, err := c.svc.cfg.SaveNow(now)
	if err != nil {
		return apierr.WeirBackups(err)
	}
	methodSaveNow.CallAll(c.svc.ctx, c.node.Calls(), *now, func(_ base.NodeID, theirs backups.Outcomes, _ error) {
		maps.Copy(outcomes, theirs)
	})
	answer := api.BackupsSaveResponse{Response: c.response()}
	for _, a := range streams {
		why := countSaved(&answer, a, outcomes, c.acc.IsSystem())
		if why != "" && len(answer.Unsaved) < maxUnsaved {
			answer.Unsaved = append(answer.Unsaved, api.UnsavedStream{Account: a.Account, Name: a.Name, Error: why})
		}
	}
	c.answer(answer)
	return nil
}

// streamsToSave returns the streams that a request covers. Each stream that the request names must
// exist and have file storage.
func streamsToSave(s *Service, req *backups.Now) (list []*meta.Assignment, err error) {
	onDisk := map[string]bool{}
	s.node.View(func(st *meta.State) {
		st.All(func(a *meta.Assignment) bool {
			if req.Wants(a.Account, a.Name) {
				list = append(list, a)
				onDisk[a.Name] = onDisk[a.Name] || a.Storage() != api.MemoryStorage
			}
			return true
		})
	})
	for _, name := range req.Streams {
		if !onDisk[name] {
			return nil, cmp.Or(api.CheckName("a stream", name), fmt.Errorf("there is no stream %.255q with file storage", name))
		}
	}
	return list, nil
}

// countSaved adds a stream to the counts, and returns the reason if the stream is not being saved.
// Only operators see the bucket's error text.
func countSaved(count *api.BackupsSaveResponse, a *meta.Assignment, outcomes backups.Outcomes, isOperator bool) (why string) {
	switch outcome, isLed := outcomes[uint64(a.Group)]; {
	case a.Storage() == api.MemoryStorage:
		count.InMemory++
	case !isLed:
		count.Unled++
		return "it has no leader, or its leader has no backups block or a read_only one"
	case outcome.Saved:
		count.Saved++
	case outcome.Error == "":
		count.Pending++
	case isOperator:
		count.Failed++
		return outcome.Error
	default:
		count.Failed++
		return "the server's log has the reason"
	}
	return ""
}

func (s *Service) handleSaveNow(_ context.Context, _ base.NodeID, req backups.Now) (backups.Outcomes, error) {
	return s.cfg.SaveNow(&req)
}
