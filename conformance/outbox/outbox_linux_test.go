package outbox

import (
	"maps"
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
		if log := read(r.log); !regexp.MustCompile(`outbox of mail: row [\da-f-]{36} stays: .*empty`).MatchString(log) {
			s.Errorf("the log names no row with its reason: %s", log)
		}
		s.sql(`UPDATE outbox SET data = '"mended"' WHERE kind = 'large'`)
		s.await(countRows, "101")
		s.wantJobs(append(want, `default.large "mended"`)...)
	})
}

// TestManyRefusedRows has more refused rows than a relay tries before the first are due again.
func TestManyRefusedRows(t *testing.T) {
	inEachLanguage(t, 1, func(s *scene) {
		s.sql(`INSERT INTO outbox (queue, kind, data) SELECT 'mail', '', '0' FROM generate_series(1, 4500)`)
		want := s.insert(1)
		s.startRelay()
		s.await(countRows, "4500")
		s.wantJobs(want...)
	})
}

// TestNumbersAreNotRounded checks that a number is stored with its value, or its row stays.
func TestNumbersAreNotRounded(t *testing.T) {
	inEachLanguage(t, 1, func(s *scene) {
		const exact = `["1876543210987654321","\"1876543210987654321",9007199254740991,-0.1,1e+30,0]`
		large := []string{`{"id":1876543210987654321}`, `["\\",-9007199254740993]`, `0.12345678901234567890123`, `1e400`}
		for _, data := range append(large, exact, "1.50") {
			s.sql(`INSERT INTO outbox (queue, kind, data) VALUES ('mail', 'n', '` + data + `')`)
		}
		r := s.startRelay()
		if s.example[0] != "node" {
			s.await(countRows, "0")
			s.wantJobs(jobsOfKind("n", append(large, exact, "1.50"))...)
			return
		}
		s.await(countRows, "4")
		s.wantJobs(jobsOfKind("n", []string{exact, "1.5"})...)
		if log := read(r.log); !strings.Contains(log, "JavaScript would round the number") {
			s.Errorf("the log does not say why rows stay: %s", log)
		}
	})
}

func jobsOfKind(kind string, data []string) (jobs []string) {
	for _, each := range data {
		jobs = append(jobs, "default."+kind+" "+each)
	}
	return jobs
}

// TestFailover promotes a standby that lacks the rows whose jobs a relay is adding. The standby
// gives their numbers to new rows, which must not be deleted in their place.
func TestFailover(t *testing.T) {
	inEachLanguage(t, 1, func(s *scene) {
		standby := s.db.startStandby(s.ctx)
		s.startRelay()
		s.insert(1)
		s.await(countRows, "0")
		s.await("SELECT replay_lsn >= pg_current_wal_flush_lsn() FROM pg_stat_replication", "t")
		standby.crash()

		s.cluster.Nodes[0].Pause()
		s.insert(80)
		s.await(countRows+" WHERE due > now()", "80")
		s.db.crash()
		standby.takeOver(s.ctx, s.db)
		s.db = standby
		s.sql(`INSERT INTO outbox (queue, kind, data) SELECT 'mail', 'new', '0' FROM generate_series(1, 20)`)
		if reused := s.sql(countRows + " WHERE seq <= 81"); reused != "20" {
			s.Fatalf("%s new rows have the numbers of lost ones, want 20", reused)
		}
		// pgx replaces a dead connection only after a second without use. Before, the delete fails.
		s.await("SELECT clock_timestamp() > pg_postmaster_start_time() + interval '1.5 seconds'", "t")
		s.cluster.Nodes[0].Resume()

		s.await(countRows, "0")
		trial.Eventually(s.ctx, s.T, "finish the jobs", s.work)
		added := slices.DeleteFunc(slices.Collect(maps.Values(s.done)), func(job string) bool { return job != "default.new 0" })
		if len(added) != 20 {
			s.Errorf("20 rows were committed after the failover, and have %d jobs", len(added))
		}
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
