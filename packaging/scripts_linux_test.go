package main

import (
	"os/exec"
	"regexp"
	"testing"
)

// installations runs the package's scripts on empty directories: an installation, an upgrade, a
// purge and another installation. It prints the passwords after each installation.
const installations = `set -e
for dir in /run /var/lib /etc; do mount -t tmpfs none $dir; done
mkdir /etc/weir /var/lib/weir
echo weir:x:0: > /etc/group
show() { stat -c %a /etc/weir/passwords.conf; cat /etc/weir/passwords.conf; }
sh files/postinstall.sh > /dev/null; show
sh files/postinstall.sh > /dev/null; show
sh files/postremove.sh purge
mkdir /var/lib/weir
sh files/postinstall.sh > /dev/null; show
`

func TestInstallationCreatesPasswords(t *testing.T) {
	if text, err := exec.Command("unshare", "--mount", "--map-root-user", "true").CombinedOutput(); err != nil {
		t.Skipf("no mounts of our own: %v %s", err, text)
	}
	text, err := exec.Command("unshare", "--mount", "--map-root-user", "sh", "-c", installations).CombinedOutput()
	files := regexp.MustCompile(`640\nAPP_PASSWORD="(\w{32})"\nADMIN_PASSWORD="(\w{32})"\n`).FindAllStringSubmatch(string(text), -1)
	if err != nil || len(files) != 3 {
		t.Fatalf("%v\n%s", err, text)
	}
	first, upgraded, again := files[0], files[1], files[2]
	if first[1] == first[2] || first[1] == again[1] || first[2] == again[2] {
		t.Errorf("passwords are used twice:\n%s", text)
	}
	if upgraded[0] != first[0] {
		t.Errorf("an upgrade changes the passwords:\n%s", text)
	}
}
