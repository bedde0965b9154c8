package msgstore

import (
	"fmt"
	"math"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/host/limits"
	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
)

// benchStores runs f on file and on memory storage.
func benchStores(b *testing.B, f func(b *testing.B, s *Store)) {
	for _, kind := range []string{"file", "memory"} {
		b.Run(kind, func(b *testing.B) {
			o := Options{FS: vfs.Default, Dir: b.TempDir()}
			if kind == "memory" {
				o.FS, o.Memory = vfs.NewMem(), true
			}
			db, err := Open(o)
			if err != nil {
				b.Fatal(err)
			}
			defer db.Close()
			s, err := db.Store(1, 1)
			if err != nil {
				b.Fatal(err)
			}
			start := limits.ProcessorTime()
			f(b, s)
			// Report the CPU time of the whole process, including set-up, flushes and compactions.
			// On a busy machine the elapsed time says little.
			b.ReportMetric(float64(limits.ProcessorTime()-start)/float64(b.N), "cpu-ns/op")
		})
	}
}

func fill(b *testing.B, s *Store, n, size, batch int, subj func(i int) string) {
	data := make([]byte, size)
	last := s.State().LastSeq
	for i := range n {
		m := msg.Message{Seq: last + uint64(i) + 1, Time: int64(i), Subject: subj(i), Data: data}
		if err := s.Append(&m); err != nil {
			b.Fatal(err)
		}
		if i%batch == batch-1 || i == n-1 {
			if err := s.Commit(s.cur.applied + 1); err != nil {
				b.Fatal(err)
			}
		}
	}
}

func BenchmarkAppend(b *testing.B) {
	for name, subj := range benchSubjects {
		for _, size := range []int{128, 1024} {
			b.Run(fmt.Sprintf("%s/%d", name, size), func(b *testing.B) {
				benchStores(b, func(b *testing.B, s *Store) {
					b.ReportAllocs()
					b.SetBytes(int64(size))
					b.ResetTimer()
					fill(b, s, b.N, size, 100, subj)
				})
			})
		}
	}
}

var benchSubjects = map[string]func(i int) string{
	"one":    func(i int) string { return "orders.new" },
	"1000":   func(i int) string { return manySubjects[i*7919%1000] },
	"unique": func(i int) string { return fmt.Sprintf("orders.%d.new", uint64(i+1)*0x9E3779B97F4A7C15) }, // in no order
}

var manySubjects = func() (out [1000]string) {
	for i := range out {
		out[i] = fmt.Sprintf("orders.%d.new", i)
	}
	return out
}()

// exchange deletes a message and appends a new one. Every 100th call commits.
func (s *Store) exchange(b *testing.B, i int, gone uint64, subj string, data []byte) {
	_, ok, err := s.Delete(gone, false)
	if err == nil {
		err = s.Append(&msg.Message{Seq: s.cur.state.LastSeq + 1, Subject: subj, Data: data})
	}
	if err == nil && i%100 == 99 {
		err = s.Commit(s.cur.applied + 1)
	}
	if err != nil || !ok {
		b.Fatal(ok, err)
	}
}

// BenchmarkKeyValue overwrites keys: each append deletes the key's last message.
func BenchmarkKeyValue(b *testing.B) {
	benchStores(b, func(b *testing.B, s *Store) {
		const keys = 20000
		key := func(i int) string { return fmt.Sprintf("kv.key.%d", i*7919%keys) }
		fill(b, s, keys, 128, 100, key)
		b.ReportAllocs()
		b.ResetTimer()
		data := make([]byte, 128)
		for i := range b.N {
			k := key(i)
			last, ok, err := s.LastFor(k)
			if err != nil || !ok {
				b.Fatal(k, ok, err)
			}
			s.exchange(b, i, last, k, data)
		}
	})
}

// BenchmarkFIFO keeps the last 10,000 messages.
func BenchmarkFIFO(b *testing.B) {
	benchStores(b, func(b *testing.B, s *Store) {
		fill(b, s, 10000, 128, 100, benchSubjects["1000"])
		b.ReportAllocs()
		b.ResetTimer()
		data := make([]byte, 128)
		for i := range b.N {
			s.exchange(b, i, s.cur.state.FirstSeq, benchSubjects["1000"](i), data)
		}
	})
}

func BenchmarkNext(b *testing.B) {
	const n = 200000
	for name, filter := range map[string]string{"all": ">", "literal-1-in-1000": "orders.7.new", "wildcard-dense": "orders.*.new"} {
		b.Run(name, func(b *testing.B) {
			benchStores(b, func(b *testing.B, s *Store) {
				fill(b, s, n, 128, 100, benchSubjects["1000"])
				f, r, buf := subject.NewFilter(filter), s.Reader(), make([]byte, 64<<10)
				var m msg.Message
				b.ReportAllocs()
				b.ResetTimer()
				from := uint64(1)
				for range b.N {
					ok, err := r.Next(from, f, &m, buf)
					if err != nil {
						b.Fatal(err)
					}
					from = m.Seq + 1
					if !ok {
						from = 1
					}
				}
			})
		})
	}
}

func BenchmarkLoadLast(b *testing.B) {
	benchStores(b, func(b *testing.B, s *Store) {
		const n = 200000
		fill(b, s, n, 128, 100, benchSubjects["unique"])
		r, buf := s.Reader(), make([]byte, 4096)
		var m msg.Message
		b.ResetTimer()
		for i := range b.N {
			if ok, err := r.LoadLast(benchSubjects["unique"](i*7919%n), &m, buf); err != nil || !ok {
				b.Fatal(ok, err)
			}
		}
	})
}

// BenchmarkNumPending counts the pending messages of a consumer whose wildcard matches half of a
// million subjects.
func BenchmarkNumPending(b *testing.B) {
	benchStores(b, func(b *testing.B, s *Store) {
		const n = 1000000
		fill(b, s, n, 100, 500, func(i int) string { return fmt.Sprintf("keys.%c.%d", 'a'+i%2, i*7919%n) })
		f := subject.NewFilter("keys.a.*")
		for _, few := range []uint64{10, 100, 2000, 10_000, 60_000, 200_000, n} {
			b.Run(fmt.Sprint(few), func(b *testing.B) {
				for range b.N {
					if got, err := s.Reader().NumPending(n-few+1, f); err != nil || got != few/2 {
						b.Fatal(got, err)
					}
				}
			})
		}
	})
}

// BenchmarkPendingManyFilters counts the messages that match 50,000 filters in a stream with as
// many subjects.
func BenchmarkPendingManyFilters(b *testing.B) {
	const n = 50_000
	for _, kind := range []struct{ name, format string }{{"literal", "s.%d.x"}, {"wildcard", "s.%d.*"}} {
		b.Run(kind.name, func(b *testing.B) {
			benchStores(b, func(b *testing.B, s *Store) {
				fill(b, s, 2*n, 16, 1000, func(i int) string { return fmt.Sprintf("s.%d.x", i%n) })
				var filters []string
				for i := range n {
					filters = append(filters, fmt.Sprintf(kind.format, i))
				}
				f := subject.NewFilter(filters...)
				for b.Loop() {
					if got, err := s.Reader().NumPending(2, f); err != nil || got != 2*n-1 {
						b.Fatal(got, err)
					}
				}
			})
		})
	}
}

// BenchmarkLastMatching looks for the newest match of a wildcard in a million subjects, when
// nothing recent matches: for the first time, and again.
func BenchmarkLastMatching(b *testing.B) {
	benchStores(b, func(b *testing.B, s *Store) {
		const n = 1000000
		fill(b, s, n, 64, 500, func(i int) string { return fmt.Sprintf("orders.%d.new", i*7919%n) })
		fill(b, s, 10000, 64, 500, func(i int) string { return fmt.Sprintf("other.%d", i) })
		for _, pattern := range []string{"orders.>", "*.77.new", "orders.*.old"} {
			f := subject.NewFilter(pattern)
			for _, again := range []bool{false, true} {
				b.Run(fmt.Sprint(pattern, "/again=", again), func(b *testing.B) {
					for range b.N {
						if !again {
							s.searched = nil
						}
						if _, _, err := s.LastMatching(f, math.MaxUint64); err != nil {
							b.Fatal(err)
						}
					}
				})
			}
		}
	})
}

// BenchmarkPurgeMatching purges a tenth of very many subjects. Each Commit removes as many messages
// as one entry may.
func BenchmarkPurgeMatching(b *testing.B) {
	benchStores(b, func(b *testing.B, s *Store) {
		const most = 4096
		n := 10 * b.N
		fill(b, s, n, 64, 100, func(i int) string {
			i = int(uint64(i) * 7_368_787 % uint64(n))
			return fmt.Sprintf("k.%d.%d.device-%08d", i%100, i/100%10, i)
		})
		if _, err := s.db.Checkpoint(); err != nil {
			b.Fatal(err)
		}
		begun := limits.ProcessorTime()
		b.ReportAllocs()
		b.ResetTimer()
		for next := ""; ; {
			var err error
			if next, err = s.PurgeMatching("k.*.3.>", next, s.cur.state.LastSeq+1, 0, most, nil, nil, func(msg.Info) {}); err != nil {
				b.Fatal(err)
			}
			if err := s.Commit(s.cur.applied + 1); err != nil {
				b.Fatal(err)
			}
			if next == "" {
				break
			}
		}
		b.ReportMetric(float64(limits.ProcessorTime()-begun)/float64(b.N), "cpu-ns/op-purge")
	})
}

// BenchmarkExpire removes the oldest messages one by one, as max_age does.
func BenchmarkExpire(b *testing.B) {
	benchStores(b, func(b *testing.B, s *Store) {
		fill(b, s, b.N, 64, 1000, benchSubjects["1000"])
		b.ResetTimer()
		for i := range b.N {
			info, ok, err := s.NextInfo(s.State().FirstSeq)
			if err == nil && ok {
				_, ok, err = s.Delete(info.Seq, false)
			}
			if err == nil && i%4096 == 4095 {
				err = s.Commit(s.cur.applied + 1)
			}
			if err != nil || !ok {
				b.Fatal(ok, err)
			}
		}
	})
}
