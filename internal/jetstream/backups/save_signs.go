package backups

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/store/offsite"
)

// signs writes this server's signs of life to the bucket, and reports other clusters or servers
// that use the same location.
type signs struct {
	cfg     *SaverConfig
	process string
	store   *offsite.Store // the store of signer
	signer  *offsite.Signer
	at      time.Time         // the time of the last sign
	peers   map[string]string // the peers that the last sign named
	problem string            // the last problem that was logged
}

// runSigns runs on its own goroutine, because all workers may be busy with uploads for hours.
func (s *Saver) runSigns(ctx context.Context) {
	w := &signs{cfg: &s.cfg, process: rand.Text()}
	for {
		settings, _ := s.cfg.Settings() // run reports the error
		w.step(ctx, settings)
		if !base.Sleep(s.cfg.Clock, min(s.pause(), time.Second), ctx.Done()) {
			return
		}
	}
}

func (w *signs) step(ctx context.Context, settings Settings) {
	if settings.Store != w.store {
		w.store, w.signer, w.at = settings.Store, nil, time.Time{}
		w.cfg.Signed(false, nil)
		_ = w.cfg.Compare(settings.To) // so that peers of the former location are not expected in this one
	}
	if w.store == nil {
		return
	}
	own, now := w.cfg.Sign(), w.cfg.Clock.Now()
	if own.Cluster == "" || now.Sub(w.at) < min(settings.Every, offsite.SignPause) && maps.Equal(own.Peers, w.peers) {
		return
	}
	if w.signer == nil {
		w.signer = w.store.Signer()
	}
	own.Name, own.Process, w.at, w.peers = settings.Name, w.process, now, own.Peers
	found, err := w.signer.Sign(ctx, own)
	if err != nil { // the backups themselves report a bucket that fails
		w.cfg.Logger.Debugf("Backups: this server's sign of life is not stored: %v", err)
		w.cfg.Signed(false, nil)
		return
	}
	problem := problemOf(found, settings.To)
	w.cfg.Signed(true, problem)
	if text := fmt.Sprint(problem); text != w.problem {
		w.problem = text
		if problem != nil {
			w.cfg.Logger.Errorf("Backups: %v", problem)
		}
	}
}

func problemOf(found offsite.Company, place string) error {
	const advice = "Give each cluster a folder of its own, or set read_only in the backups block of the copy"
	switch {
	case len(found.Missing) > 0:
		return fmt.Errorf("%s is not shared with server %s, so a restore would lack the streams that it leads. Mount the same disk on all servers",
			place, strings.Join(found.Missing, ", "))
	case found.Twin:
		return errors.New("a copy of this server's store is running, and saves its streams over those of this server in " + place + ". " + advice)
	case len(found.Others) > 0:
		return fmt.Errorf("cluster %s saves its streams in %s, too. %s", strings.Join(found.Others, ", "), place, advice)
	}
	return nil
}
