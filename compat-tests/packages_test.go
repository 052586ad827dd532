package compat

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// packageLife installs, upgrades and removes a package in a file system of its own, which shows the machine's and keeps all changes in
// memory. The commands of the package's format define install_package and uninstall.
const packageLife = `
mount -t tmpfs tmpfs "$work"
mkdir "$work/upper" "$work/work" "$work/root"
root="$work/root"
mount -t overlay overlay -o "lowerdir=/,upperdir=$work/upper,workdir=$work/work" "$root"
mkdir -p "$root/run/systemd" && rm -rf "$root/run/systemd/system"
config="$root/etc/streambus/server.properties"
data="$root/var/lib/streambus"

install_package "$old"
[ "$(chroot "$root" stat -c '%U:%G %a' /var/lib/streambus)" = 'streambus:streambus 750' ]
[ "$(chroot "$root" stat -c '%U:%G %a' /etc/streambus/server.properties)" = 'root:streambus 640' ]
echo '#kept' >>"$config"
echo record >"$data/kept"

install_package "$new"
grep '#kept' "$config"
grep record "$data/kept"
[ "$(chroot "$root" stat -c '%U:%G %a' /etc/streambus/server.properties)" = 'root:streambus 640' ]
chroot "$root" setpriv --reuid streambus --regid streambus --clear-groups streambus config print log.dirs --config /etc/streambus/server.properties |
  grep /var/lib/streambus/data
chroot "$root" systemd-analyze verify /usr/lib/systemd/system/streambus.service

uninstall
[ ! -e "$root/usr/bin/streambus" ]
`

const debCommands = `
install_package() { dpkg --no-triggers --root="$root" --install "$1"; }
uninstall() {
  dpkg --no-triggers --root="$root" --remove streambus
  [ ! -e "$root/usr/bin/streambus" ]
  grep '#kept' "$config"
  grep record "$data/kept"

  dpkg --no-triggers --root="$root" --purge streambus
  [ ! -e "$root/etc/streambus" ]
  [ ! -e "$data" ]
}
`

// On Debian, rpm knows no package that provides useradd. A stand-in for systemctl records what the package's scripts ask of it.
const rpmCommands = `
install_package() {
  mkdir -p "$root/run/systemd/system"
  printf '#!/bin/sh\necho "$*" >>/systemctl.log\n' >"$root/usr/bin/systemctl"
  cp "$1" "$root/package.rpm"
  chroot "$root" rpm --upgrade --nodeps /package.rpm
}
uninstall() {
  [ "$(grep streambus "$root/systemctl.log")" = 'try-restart streambus.service' ]
  rm "$root/systemctl.log"
  chroot "$root" rpm --erase streambus
  [ "$(grep streambus "$root/systemctl.log")" = 'disable --now streambus.service' ]
  grep '#kept' "$config.rpmsave"
  grep record "$data/kept"
}
`

// checkPackageLife runs packageLife, and returns the package of the binary under test.
func checkPackageLife(t *testing.T, format, tool, commands string) string {
	needLinux(t)
	for _, tool := range []string{tool, "unshare", "systemd-analyze"} {
		needTool(t, tool)
	}
	if os.Getuid() != 0 {
		leaveOut(t, "only root can install packages")
	}
	small := filepath.Join(t.TempDir(), "streambus")
	noError(t, os.WriteFile(small, []byte("#!/bin/sh\n"), 0o755))
	old := makePackage(t, format, "1.0", small)
	current := makePackage(t, format, "1.1", program)
	life := exec.Command("unshare", "--mount", "--propagation", "private", "sh", "-exc", commands+packageLife)
	life.Env = append(os.Environ(), "work="+t.TempDir(), "old="+old, "new="+current, "DEBIAN_FRONTEND=noninteractive", "LC_ALL=C")
	if out, err := life.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, lastBytes(out, 6000))
	}
	return current
}

func TestRPMPackage(t *testing.T) {
	parallel(t)
	checkPackageLife(t, "rpm", "rpm", rpmCommands)
}

func TestDebianPackage(t *testing.T) {
	parallel(t)
	current := checkPackageLife(t, "deb", "dpkg", debCommands)
	out, err := exec.Command("dpkg", "--info", current).CombinedOutput()
	if err != nil || !strings.Contains(string(out), "Version: 1.1\n") || !strings.Contains(string(out), "Depends: adduser\n") {
		t.Errorf("dpkg --info: %v\n%s", err, out)
	}
	if out, err = exec.Command("dpkg", "--contents", current).CombinedOutput(); err != nil || !strings.Contains(string(out), "-rwxr-xr-x root/root") {
		t.Errorf("dpkg --contents: %v\n%s", err, out)
	}
	if lintian, err := exec.LookPath("lintian"); err == nil { // it brings 100 packages, so it is not installed for this
		released := filepath.Join(t.TempDir(), "streambus") // as make deb builds it
		build := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", released, "./cmd/streambus")
		build.Dir, build.Env = "..", append(os.Environ(), "CGO_ENABLED=0")
		if out, err := build.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		if out, err := exec.Command(lintian, "--allow-root", "--fail-on", "error", makePackage(t, "deb", "1.2", released)).CombinedOutput(); err != nil {
			t.Errorf("lintian: %v\n%s", err, out)
		}
	}
}

// makePackage makes the package of a program.
func makePackage(t *testing.T, format, version, binary string) string {
	t.Helper()
	binary, err := filepath.Abs(binary)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	completion := filepath.Join(dir, "completion")
	if err := os.WriteFile(completion, []byte("# none\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	build := exec.Command("../deploy/packages/build.sh", format, version, runtime.GOARCH, binary, completion, dir)
	build.Env = append(os.Environ(), "MAINTAINER=StreamBus <tests@streambus.example>", "SOURCE_DATE_EPOCH=1700000000")
	build.Stderr = t.Output()
	out, err := build.Output()
	if err != nil {
		t.Fatalf("making the package: %v", err)
	}
	return strings.TrimSpace(string(out))
}
