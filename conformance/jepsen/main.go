//go:build linux

// Command jepsen runs servers as real processes, each in a network namespace of its own. Clients
// use them while servers, links and disks fail, and the program then checks what the clients saw.
// It exits with status 1 after an anomaly, and keeps the logs and histories of that run.
//
// Start it with run.sh, which makes the disks. It needs root, ip, nft, FUSE and loop devices.
//
//	conformance/jepsen/run.sh [-seed 1] [-runs 10] [-nodes 5] [-for 60s]
//		[-faults kill,split] [-work append,full]
//
// The seed decides the faults and the clients' choices, but not the timing.
package main

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

var (
	bin    = flag.String("bin", "", "the server")
	dir    = flag.String("dir", "", "folder for stores and logs; those of good runs are removed")
	disks  = flag.String("disks", "", "folder with a file system for each server: n1, n2 and so on")
	seed   = flag.Uint64("seed", 1, "seed of the first run")
	runs   = flag.Int("runs", 1, "how many runs, each with the next seed")
	nodes  = flag.Int("nodes", 5, "3 or 5 servers")
	length = flag.Duration("for", 60*time.Second, "how long a run has faults")
	every  = flag.Duration("every", 4*time.Second, "mean time between faults")
	only   = flag.String("faults", "", "kinds of faults, else some that the seed picks; or faults one by one, as in 'pause-leader@5s+2s,kill@9s+1s'; 'none' for none")
	work   = flag.String("work", "", "workloads: append, register, queue, limit, copies, order, letters, handover, buffered, full, jobs; else all")
	extra  = flag.String("extra", "", "more of the configuration's jetstream block")
	links  = flag.String("cluster", "", "more of the configuration's cluster block")
	home   = flag.Int("home", 0, "the server to which all clients connect, so that consumers move there; else they are spread")
	tag    = flag.String("tag", "jep", "prefix of the network namespaces")
	heal   = flag.Duration("heal", 90*time.Second, "within which everything must work again after the faults")
	keep   = flag.Bool("keep", false, "keep the stores")
	inner  = flag.Bool("inner", false, "set by the program itself, which starts itself again where the clients are")
)

func main() {
	flag.Parse()
	chosen, err := chosenWorkloads(*work)
	must(errors.Join(err, checkFlags()))
	if *inner {
		if !oneRun(chosen) {
			os.Exit(1)
		}
		return
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, os.Interrupt, syscall.SIGTERM)
	bad := 0
	for i := range *runs {
		must(makeHosts(*tag, *nodes))
		args := append([]string{"netns", "exec", *tag + "0", os.Args[0], "-inner"}, os.Args[1:]...)
		cmd := exec.Command("ip", append(args, "-seed", fmt.Sprint(*seed+uint64(i)))...)
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		must(cmd.Start())
		done := make(chan error, 1)
		go func() { done <- cmd.Wait() }()
		select {
		case err := <-done:
			if err != nil {
				bad++
			}
			dropHosts(*tag, *nodes)
		case <-stop:
			cmd.Process.Kill()
			dropHosts(*tag, *nodes)
			os.Exit(2)
		}
	}
	fmt.Printf("%d of %d runs had anomalies\n", bad, *runs)
	if bad > 0 {
		os.Exit(1)
	}
}

func checkFlags() error {
	if *bin == "" || *dir == "" || *disks == "" {
		return errors.New("-bin, -dir and -disks are required; run.sh sets them")
	}
	if *nodes != 3 && *nodes != 5 {
		return errors.New("-nodes must be 3 or 5")
	}
	if *home < 0 || *home > *nodes {
		return errors.New("-home must be the number of a server")
	}
	if *only == "" || *only == "none" {
		return nil
	}
	for fault := range strings.SplitSeq(*only, ",") {
		if kind, _, _ := strings.Cut(fault, "@"); kinds[kind] == 0 {
			return fmt.Errorf("unknown fault %q; there are %v", kind, slices.Sorted(maps.Keys(kinds)))
		}
	}
	return nil
}

// must ends the program if the test itself cannot continue.
func must(err error) {
	if err != nil {
		fmt.Println(err)
		os.Exit(2)
	}
}
