package main

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// built is a release whose program for this machine is compiled.
func built(t *testing.T) *release {
	t.Helper()
	r, err := newRelease(t.Context(), "..", t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestFilesOfAPackage(t *testing.T) {
	r := built(t)
	own := target{"linux", "amd64"}
	if _, err := os.Stat(r.program(own)); err != nil {
		t.Skip("this is another machine:", err)
	}
	t.Run("every command and flag of the help is in the manual and completed", func(t *testing.T) {
		page := strings.ReplaceAll(string(manPage(r.help, r.version, time.Unix(0, 0))), `\-`, "-")
		var completed string
		for _, c := range r.completions {
			if strings.Contains(c.path, "bash") {
				completed = c.text
			}
		}
		flags := regexp.MustCompile(`(?m)^ +(?:-[A-Za-z]+, )*(--[a-z_]+)`).FindAllStringSubmatch(r.help, -1)
		if len(flags) < 30 {
			t.Errorf("the help has %d flags", len(flags))
		}
		for _, f := range flags {
			if !strings.Contains(page, `\fB`+f[1]+`\fR`) {
				t.Errorf("%s is not in the manual", f[1])
			}
			if !slices.Contains(strings.FieldsFunc(completed, func(r rune) bool { return r == ' ' || r == '"' }), f[1]) {
				t.Errorf("%s is not completed", f[1])
			}
		}
		for _, name := range strings.Fields("[serve] dev status scrub takeover backups health version help") {
			if !strings.Contains(page, `\fBweir `+name) || !strings.Contains(completed, strings.Trim(name, "[]")+" ") {
				t.Errorf("the command %s is not in the manual, or is not completed", name)
			}
		}
	})
	t.Run("sample configurations are valid", func(t *testing.T) {
		foreign := regexp.MustCompile(`/var/|/usr/|systemctl`)
		const ofUsers = "APP_PASSWORD=\"1\"\nADMIN_PASSWORD=\"2\"\n"
		for name, passwords := range map[string]string{"weir.conf": ofUsers, "cluster.conf": ofUsers + `ROUTE_PASSWORD="3"`} {
			sample, err := os.ReadFile(filepath.Join("files", name))
			if err != nil {
				t.Fatal(err)
			}
			for _, system := range []string{"linux", "darwin", "windows"} {
				text := target{os: system}.adapt(sample)
				if system != "linux" && foreign.Match(text) {
					t.Errorf("%s for %s has paths or commands of Linux:\n%s", name, system, text)
				}
				dir := t.TempDir()
				file := filepath.Join(dir, name)
				if err := os.WriteFile(file, text, 0o600); err != nil {
					t.Fatal(err)
				}
				if exec.Command(r.program(own), "-t", "-c", file).Run() == nil {
					t.Errorf("%s for %s works without passwords of the user's own", name, system)
				}
				if err := os.WriteFile(filepath.Join(dir, "passwords.conf"), []byte(passwords), 0o600); err != nil {
					t.Fatal(err)
				}
				if text, err := exec.Command(r.program(own), "-t", "-c", file).CombinedOutput(); err != nil {
					t.Errorf("%s for %s: %v\n%s", name, system, err, text)
				}
			}
		}
	})
	t.Run("the unit is what systemd expects", func(t *testing.T) {
		analyze, err := exec.LookPath("systemd-analyze")
		if err != nil {
			t.Skip(err)
		}
		text, err := os.ReadFile("files/weir.service")
		if err != nil {
			t.Fatal(err)
		}
		// A system may lack /bin/kill.
		for _, command := range regexp.MustCompile(`(?m)^Exec\w+=(\S+)`).FindAllStringSubmatch(string(text), -1) {
			if command[1] != "/usr/bin/weir" {
				t.Errorf("the unit runs %s, which is not in the package", command[1])
			}
		}
		// systemd expands a variable within a word only if it has braces, and systemd-analyze
		// verify does not check that.
		if bare := regexp.MustCompile(`(?m)^Exec.*[^ ]\$\w+`).FindAll(text, -1); bare != nil {
			t.Errorf("variables without braces: %s", bare)
		}
		unit := filepath.Join(t.TempDir(), "weir.service")
		there := strings.NewReplacer("/usr/bin/weir", r.program(own), "Documentation=man:weir(1)\n", "").Replace(string(text))
		if err := os.WriteFile(unit, []byte(there), 0o644); err != nil {
			t.Fatal(err)
		}
		if text, err := exec.Command(analyze, "verify", unit).CombinedOutput(); err != nil || len(text) > 0 {
			t.Errorf("systemd-analyze verify: %v\n%s", err, text)
		}
	})
	t.Run("a deb has all files", func(t *testing.T) {
		files, err := r.files(t.Context(), own, r.program(own))
		if err != nil {
			t.Fatal(err)
		}
		t.Run("the image runs in a Helm chart", func(t *testing.T) { tryChart(t, r, files) })
		if err := r.packages(own, files); err != nil {
			t.Fatal(err)
		}
		if err := r.archive(own, "weir", files); err != nil {
			t.Fatal(err)
		}
		debs, _ := filepath.Glob(filepath.Join(r.out, "*.deb"))
		dpkg, err := exec.LookPath("dpkg-deb")
		if err != nil || len(debs) != 1 {
			t.Skip(debs, err)
		}
		list, err := exec.Command(dpkg, "--contents", debs[0]).Output()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range files {
			if !strings.Contains(string(list), " ."+f.path+"\n") {
				t.Errorf("%s is not in the package", f.path)
			}
		}
	})
}

func TestInstalledManualIsComplete(t *testing.T) {
	files, err := (&release{root: ".."}).manual()
	if err != nil {
		t.Fatal(err)
	}
	installed := map[string]file{"CHANGELOG.md": {}}
	for _, f := range files {
		installed[f.archive] = f
	}
	links := 0
	for _, f := range files {
		if path.Ext(f.archive) != ".md" {
			continue
		}
		for _, m := range pageLink.FindAllStringSubmatch(string(f.content), -1) {
			links++
			if _, ok := installed[path.Join(path.Dir(f.archive), m[2])]; !ok {
				t.Errorf("%s has a link to %s, which is not installed", f.archive, m[2])
			}
		}
	}
	if links < 100 {
		t.Errorf("the pages have %d links", links)
	}
	if _, ok := installed["docs/console/overview.webp"]; !ok {
		t.Error("the console's pictures are missing")
	}
	if mode := installed["docs/move-streams.sh"].mode; mode != 0o755 {
		t.Errorf("move-streams.sh has mode %o", mode)
	}
	first := string(installed["README.md"].content)
	if strings.Contains(first, "Architecture") {
		t.Error("the first page names a page that is not installed")
	}
	if regexp.MustCompile(`go (run|test)|clone`).MatchString(first) || !strings.Contains(first, "\n    weir dev\n") {
		t.Errorf("the first page builds the program, which is installed:\n%s", first)
	}
}

func TestOtherDirectoriesAreNotCleared(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "letter.txt"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if err := (&release{out: dir}).clear(); err == nil {
		t.Error("a directory with other files was cleared")
	}
}

func TestInterruptedBuildIsCleared(t *testing.T) {
	r := &release{out: filepath.Join(t.TempDir(), "dist")}
	for range 2 {
		if err := r.clear(); err != nil {
			t.Fatal(err)
		}
		if err := os.Mkdir(filepath.Join(r.out, "bin"), 0o755); err != nil { // the build was interrupted after this step
			t.Fatal(err)
		}
	}
}
