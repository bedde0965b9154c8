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
	programs, url string
}

func startPostgres(ctx context.Context, t *testing.T) database {
	t.Helper()
	port := trial.Must(procs.FreePorts(1))[0]
	db := database{trial.Need(t, findPostgres), fmt.Sprintf("postgres://app@127.0.0.1:%d/postgres", port)}
	home := trial.Must(os.MkdirTemp("", "weir-postgres")) // another user cannot enter t.TempDir
	t.Cleanup(func() { os.RemoveAll(home) })
	attributes := procs.ChildAttributes()
	if os.Geteuid() == 0 { // PostgreSQL needs a user without privileges
		const nobody = 65534
		attributes.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
		if err := os.Chown(home, nobody, nobody); err != nil {
			t.Fatal(err)
		}
	}
	command := func(name string, args ...string) *exec.Cmd {
		cmd := exec.Command(filepath.Join(db.programs, name), args...)
		cmd.Dir, cmd.Env, cmd.SysProcAttr = home, []string{"LC_ALL=C"}, attributes
		return cmd
	}
	if out, err := command("initdb", "-U", "app", "-A", "trust", "-E", "UTF8", "--no-sync", "data").CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	server := command("postgres", "-D", "data", "-F", "-k", "", "-h", "127.0.0.1", "-p", fmt.Sprint(port))
	var log strings.Builder
	server.Stderr = &log
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(server.Process.Signal(syscall.SIGQUIT), server.Wait()); err != nil {
			t.Errorf("stopping PostgreSQL: %v", err)
		}
		if t.Failed() {
			t.Logf("log of PostgreSQL:\n%.4000s", &log)
		}
	})
	trial.Eventually(ctx, t, "connect to PostgreSQL", func(ctx context.Context) error {
		_, err := db.query(ctx, "SELECT 1")
		return err
	})
	return db
}

func (db database) psql(ctx context.Context, args ...string) *exec.Cmd {
	args = append([]string{"-XqAt", "-v", "ON_ERROR_STOP=1", "-d", db.url}, args...)
	return exec.CommandContext(ctx, filepath.Join(db.programs, "psql"), args...)
}

// query runs statements in one transaction, and returns their rows as text.
func (db database) query(ctx context.Context, statements string) (string, error) {
	out, err := db.psql(ctx, "-c", statements).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", statements, err, out)
	}
	return strings.TrimSpace(string(out)), nil
}
