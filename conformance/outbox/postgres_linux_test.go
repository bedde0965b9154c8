package outbox

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// findPostgres returns the directory of PostgreSQL's programs. Debian keeps them off the path.
func findPostgres() (string, error) {
	path, err := exec.LookPath("postgres")
	if err == nil {
		path, err = filepath.EvalSymlinks(path)
		return filepath.Dir(path), err
	}
	found := trial.Must(filepath.Glob("/usr/lib/postgresql/*/bin/postgres"))
	if len(found) == 0 {
		return "", errors.New("there is no postgres; .ci/tools installs it as postgresql")
	}
	return filepath.Dir(found[len(found)-1]), nil
}

// database is a PostgreSQL server that ends with its test.
type database struct {
	t              *testing.T
	programs, home string
	port           int
	attributes     *syscall.SysProcAttr
	server         *exec.Cmd // nil unless it runs
	log            strings.Builder
}

// newDatabase returns a server without its data directory.
func newDatabase(t *testing.T) *database {
	t.Helper()
	db := &database{t: t, programs: trial.Need(t, findPostgres), port: trial.Must(procs.FreePorts(1))[0], attributes: procs.ChildAttributes()}
	db.home = trial.Must(os.MkdirTemp("", "weir-postgres")) // another user cannot enter t.TempDir
	t.Cleanup(func() {
		db.crash()
		os.RemoveAll(db.home)
		if t.Failed() {
			t.Logf("log of PostgreSQL:\n%.4000s", &db.log)
		}
	})
	if os.Geteuid() == 0 { // PostgreSQL needs a user without privileges
		const nobody = 65534
		db.attributes.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
		if err := os.Chown(db.home, nobody, nobody); err != nil {
			t.Fatal(err)
		}
	}
	return db
}

func startPostgres(ctx context.Context, t *testing.T) *database {
	t.Helper()
	db := newDatabase(t)
	db.run("initdb", "-U", "app", "-A", "trust", "-E", "UTF8", "--no-sync", "data")
	db.start(ctx)
	return db
}

// startStandby starts a copy of the server, which follows its log.
func (db *database) startStandby(ctx context.Context) *database {
	db.t.Helper()
	standby := newDatabase(db.t)
	standby.run("pg_basebackup", "-d", db.url(), "-D", "data", "--write-recovery-conf", "--checkpoint=fast", "--no-sync")
	standby.start(ctx)
	return standby
}

// takeOver starts a standby at the address of its primary, which has crashed, and promotes it.
func (db *database) takeOver(ctx context.Context, primary *database) {
	db.t.Helper()
	db.port = primary.port
	db.start(ctx, "-c", "primary_conninfo=") // or it would follow itself
	if _, err := db.query(ctx, "SELECT pg_promote()"); err != nil {
		db.t.Fatal(err)
	}
}

func (db *database) url() string { return fmt.Sprintf("postgres://app@127.0.0.1:%d/postgres", db.port) }

func (db *database) command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(db.programs, name), args...)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = db.home, []string{"LC_ALL=C"}, db.attributes
	return cmd
}

func (db *database) run(name string, args ...string) {
	db.t.Helper()
	if out, err := db.command(name, args...).CombinedOutput(); err != nil {
		db.t.Fatalf("%s: %v\n%s", name, err, out)
	}
}

func (db *database) start(ctx context.Context, args ...string) {
	db.t.Helper()
	server := db.command("postgres", append(args, "-D", "data", "-F", "-k", "", "-h", "127.0.0.1", "-p", fmt.Sprint(db.port))...)
	server.Stderr = &db.log
	if err := server.Start(); err != nil {
		db.t.Fatal(err)
	}
	db.server = server
	trial.Eventually(ctx, db.t, "connect to PostgreSQL", func(ctx context.Context) error {
		_, err := db.query(ctx, "SELECT 1")
		return err
	})
}

// crash ends the server at once, without a checkpoint.
func (db *database) crash() {
	if db.server == nil {
		return
	}
	if err := errors.Join(db.server.Process.Signal(syscall.SIGQUIT), db.server.Wait()); err != nil {
		db.t.Errorf("stopping PostgreSQL: %v", err)
	}
	db.server = nil
}

func (db *database) psql(ctx context.Context, args ...string) *exec.Cmd {
	args = append([]string{"-XqAt", "-v", "ON_ERROR_STOP=1", "-d", db.url()}, args...)
	return exec.CommandContext(ctx, filepath.Join(db.programs, "psql"), args...)
}

// query runs statements in one transaction, and returns their rows as text.
func (db *database) query(ctx context.Context, statements string) (string, error) {
	out, err := db.psql(ctx, "-c", statements).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", statements, err, out)
	}
	return strings.TrimSpace(string(out)), nil
}
