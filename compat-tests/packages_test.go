package compat

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// packageLife installs, upgrades, removes and purges in a file system of its own, which shows the machine's and keeps all changes in memory.
const packageLife = `
mount -t tmpfs tmpfs "$work"
mkdir "$work/upper" "$work/work" "$work/root"
root="$work/root"
mount -t overlay overlay -o "lowerdir=/,upperdir=$work/upper,workdir=$work/work" "$root"
mkdir -p "$root/run/systemd" && rm -rf "$root/run/systemd/system"
config="$root/etc/streambus/server.properties"
data="$root/var/lib/streambus"

dpkg --no-triggers --root="$root" --install "$old"
[ "$(chroot "$root" stat -c '%U:%G %a' /var/lib/streambus)" = 'streambus:streambus 750' ]
[ "$(chroot "$root" stat -c '%U:%G %a' /etc/streambus/server.properties)" = 'root:streambus 640' ]
echo '#kept' >>"$config"
echo record >"$data/kept"

dpkg --no-triggers --root="$root" --install "$new"
grep '#kept' "$config"
grep record "$data/kept"
[ "$(chroot "$root" stat -c '%U:%G %a' /etc/streambus/server.properties)" = 'root:streambus 640' ]
chroot "$root" setpriv --reuid streambus --regid streambus --clear-groups streambus config print log.dirs --config /etc/streambus/server.properties |
  grep /var/lib/streambus/data
chroot "$root" systemd-analyze verify /usr/lib/systemd/system/streambus.service

dpkg --no-triggers --root="$root" --remove streambus
[ ! -e "$root/usr/bin/streambus" ]
grep '#kept' "$config"
grep record "$data/kept"

dpkg --no-triggers --root="$root" --purge streambus
[ ! -e "$root/etc/streambus" ]
[ ! -e "$data" ]
`

func TestDebianPackage(t *testing.T) {
	parallel(t)
	needLinux(t)
	for _, tool := range []string{"dpkg", "unshare", "systemd-analyze"} {
		needTool(t, tool)
	}
	if os.Getuid() != 0 {
		leaveOut(t, "only root can install packages")
	}
	dir := t.TempDir()
	small := filepath.Join(dir, "streambus")
	if err := os.WriteFile(small, []byte("#!/bin/sh\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	old, current := makeDeb(t, dir, "1.0", small), makeDeb(t, dir, "1.1", program)
	out, err := exec.Command("dpkg", "--info", current).CombinedOutput()
	if err != nil || !strings.Contains(string(out), "Version: 1.1\n") || !strings.Contains(string(out), "Depends: adduser\n") {
		t.Errorf("dpkg --info: %v\n%s", err, out)
	}
	if out, err = exec.Command("dpkg", "--contents", current).CombinedOutput(); err != nil || !strings.Contains(string(out), "-rwxr-xr-x root/root") {
		t.Errorf("dpkg --contents: %v\n%s", err, out)
	}
	work := filepath.Join(dir, "work")
	if err := os.Mkdir(work, 0o755); err != nil {
		t.Fatal(err)
	}
	life := exec.Command("unshare", "--mount", "--propagation", "private", "sh", "-exc", packageLife)
	life.Env = append(os.Environ(), "work="+work, "old="+old, "new="+current, "DEBIAN_FRONTEND=noninteractive", "LC_ALL=C")
	if out, err := life.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, lastBytes(out, 6000))
	}
	if lintian, err := exec.LookPath("lintian"); err == nil { // it brings 100 packages, so it is not installed for this
		released := filepath.Join(dir, "released", "streambus") // as make deb builds it
		build := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", released, "./cmd/streambus")
		build.Dir, build.Env = "..", append(os.Environ(), "CGO_ENABLED=0")
		if out, err := build.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		if out, err := exec.Command(lintian, "--allow-root", "--fail-on", "error", makeDeb(t, dir, "1.2", released)).CombinedOutput(); err != nil {
			t.Errorf("lintian: %v\n%s", err, out)
		}
	}
}

// makeDeb makes the package of a program.
func makeDeb(t *testing.T, dir, version, binary string) string {
	t.Helper()
	binary, err := filepath.Abs(binary)
	if err != nil {
		t.Fatal(err)
	}
	completion := filepath.Join(dir, "completion")
	if err := os.WriteFile(completion, []byte("# none\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	build := exec.Command("../deploy/packages/build.sh", "deb", version, runtime.GOARCH, binary, completion, dir)
	build.Env = append(os.Environ(), "MAINTAINER=StreamBus <tests@streambus.example>", "SOURCE_DATE_EPOCH=1700000000")
	build.Stderr = t.Output()
	out, err := build.Output()
	if err != nil {
		t.Fatalf("making the package: %v", err)
	}
	return strings.TrimSpace(string(out))
}
