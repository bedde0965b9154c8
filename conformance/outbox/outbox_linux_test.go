package outbox

import (
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"weir/conformance/internal/trial"
)

func TestOnlyACommitAddsAJob(t *testing.T) {
	inEachLanguage(t, 1, func(s *scene) {
		r := s.startRelay()
		endSlow := s.begin(`INSERT INTO outbox (queue, kind, data) VALUES ('mail', 'slow', '{"n":1}')`)
		s.order("acme", "pallet")
		// The second order fails after it has written its job.
		out, err := s.command("order", "acme", "pallet").CombinedOutput()
		if err == nil || !strings.Contains(string(out), "orders_pkey") {
			s.Fatalf("the same order again: %v\n%s", err, out)
		}
		s.order("a.b *", `Tür "7"`)
		s.await(countRows, "0")
		committed := []string{`acme.confirm "pallet"`, `a%2Eb%20%2A.confirm "Tür \"7\""`}
		s.wantJobs(committed...)

		// This row is older than those that the relay has moved.
		endSlow("COMMIT")
		s.await(countRows, "0")
		s.wantJobs(append(committed, `default.slow {"n":1}`)...)

		if err := r.Process.Signal(syscall.SIGTERM); err != nil {
			s.Fatal(err)
		}
		if err := r.Wait(); err != nil || read(r.log) != "" {
			s.Errorf("the relay ended with %v, and logged %q", err, read(r.log))
		}
	})
}

func TestRelayIsKilledAfterItsAdd(t *testing.T) {
	inEachLanguage(t, 1, func(s *scene) {
		s.order("acme", "pallet")
		s.beforeDelete(relay.kill)
		s.wantJobs(`acme.confirm "pallet"`)
		if rows := s.sql(countRows); rows != "1" {
			s.Fatalf("the outbox has %s rows after the kill, want 1", rows)
		}
		s.startRelay()
		s.await(countRows, "0")
		s.wantJobs(`acme.confirm "pallet"`)
	})
}

// TestSecondAddAfterTheWindow shows the limit that the guide states. The relay also has to survive
// the loss of its connection to the database.
func TestSecondAddAfterTheWindow(t *testing.T) {
	inEachLanguage(t, 1, func(s *scene) {
		s.order("acme", "pallet")
		s.beforeDelete(func(relay) {
			s.wantJobs(`acme.confirm "pallet"`)
			config := trial.Must(s.js.Stream(s.ctx, stream)).CachedInfo().Config
			if config.Duplicates != 10*time.Minute {
				s.Errorf("the window is %v, and the guide says 10 minutes", config.Duplicates)
			}
			config.Duplicates = time.Second
			trial.Must(s.js.UpdateStream(s.ctx, config))
		})
		s.await(countRows, "0")
		s.wantJobs(`acme.confirm "pallet"`, `acme.confirm "pallet"`)
	})
}

// TestRelaysAndALeaderAreKilled interrupts two relays wherever they are in a backlog.
func TestRelaysAndALeaderAreKilled(t *testing.T) {
	inEachLanguage(t, 3, func(s *scene) {
		relays := []relay{s.startRelay(), s.startRelay()}
		want := s.insert(1)
		s.await(countRows, "0")
		leader := s.cluster.Named(trial.Must(s.js.Stream(s.ctx, stream)).CachedInfo().Cluster.Leader)
		for round := range 4 {
			want = slices.Concat(want, s.insert(500))
			// Polling would be too slow to find a relay at work.
			s.sql(`DO 'BEGIN WHILE (SELECT max(seq) FROM outbox) > (SELECT coalesce(max(seq), 0) FROM outbox WHERE due > clock_timestamp()) + 400
				LOOP PERFORM pg_sleep(0.001); END LOOP; END'`)
			if round == 2 {
				leader.Kill()
			}
			relays[round%2].kill()
			relays[round%2] = s.startRelay()
		}
		if err := leader.Start(); err != nil {
			s.Fatal(err)
		}
		s.await(countRows, "0")
		s.wantJobs(want...)
	})
}

// TestRefusedJobsStay has more refused rows than a relay takes at once, and one for another queue.
func TestRefusedJobsStay(t *testing.T) {
	inEachLanguage(t, 1, func(s *scene) {
		s.sql(`INSERT INTO outbox (queue, kind, data) VALUES ('mail', 'large', to_json(repeat('x', 2000000))), ('other', 'count', '0');
			INSERT INTO outbox (queue, kind, data) SELECT 'mail', '', '0' FROM generate_series(1, 100)`)
		want := s.insert(1)
		r := s.startRelay()
		s.await(countRows, "102")
		s.wantJobs(want...)
		if log := read(r.log); !regexp.MustCompile(`outbox of mail: row \d+ stays: .*empty`).MatchString(log) {
			s.Errorf("the log names no row with its reason: %s", log)
		}
		s.sql(`UPDATE outbox SET data = '"mended"' WHERE kind = 'large'`)
		s.await(countRows, "101")
		s.wantJobs(append(want, `default.large "mended"`)...)
	})
}

// TestGuideShowsTheExamples checks that each block of the guide is a part of a tested file.
func TestGuideShowsTheExamples(t *testing.T) {
	withoutIndent := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	files := map[string]string{"sql": "outbox.sql", "go": "main.go", "ts": "main.ts"}
	parts := strings.Split(read(trial.Root+"/docs/outbox.md"), "```")
	if len(parts) < 2*len(files) {
		t.Fatal("the guide lacks its blocks")
	}
	for i := 1; i < len(parts); i += 2 {
		language, block, _ := strings.Cut(parts[i], "\n")
		if !strings.Contains(withoutIndent(read(examples+"/"+files[language])), withoutIndent(block)) {
			t.Errorf("%s lacks this block:\n%s", files[language], block)
		}
	}
}
