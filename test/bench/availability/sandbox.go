package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/test/bench/internal/kafkajars"
)

// priorityBoost is how far the router and the clients run above the nodes' priority, so that CPU starvation affects only the nodes.
const priorityBoost = 10

// requiredTools maps programs to their Debian packages.
var requiredTools = map[string]string{
	"unshare": "util-linux", "nsenter": "util-linux", "mount": "mount", "nice": "coreutils", "ip": "iproute2", "mkfs.ext4": "e2fsprogs",
}

func checkRequirements() error {
	if runtime.GOOS != "linux" || os.Geteuid() != 0 {
		return errors.New("network namespaces and loop devices require Linux and root")
	}
	for _, tool := range []string{"javac", "mvn"} {
		if _, err := exec.LookPath(tool); err != nil {
			return fmt.Errorf("install JDK 25 and Maven 3.10: %w", err)
		}
	}
	var missing []string
	for tool, pkg := range requiredTools {
		if _, err := exec.LookPath(tool); err != nil {
			missing = append(missing, pkg)
		}
	}
	if len(missing) > 0 {
		slices.Sort(missing)
		return fmt.Errorf("required tools are missing; on Debian, run: apt-get install %s", strings.Join(slices.Compact(missing), " "))
	}
	return nil
}

// runSandbox runs this program again, as the first process of new network, mount and PID namespaces. When that process exits, for any
// reason, the kernel kills all others and releases the devices and mounts. Only the disk images remain to be removed here.
// The sandbox exits when its standard input closes, so it does not outlive this process, even after SIGKILL.
func (s settings) runSandbox(ctx context.Context) (err error) {
	if err := checkRequirements(); err != nil {
		return err
	}
	if err := kafkajars.Fetch(ctx, s.jars, os.Stderr); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(s.dir, "streambus-availability-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	cmd, err := selfCommand(roleSandbox,
		[]string{"nice", "-n", strconv.Itoa(-priorityBoost), "unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"},
		slices.Concat(os.Args[1:], []string{"-dir", dir})...)
	if err != nil {
		return err
	}
	cmd.Stderr = os.Stderr
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { stdin.Close() })()
	err = cmd.Run()
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	if err != nil {
		return fmt.Errorf("the measurement failed: %w", err)
	}
	return nil
}

// measureInSandbox is the main function of the sandbox.
func (s settings) measureInSandbox() error {
	if os.Getpid() != 1 {
		return fmt.Errorf("%s is reserved for child processes: unset it", roleVariable)
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(1)
	}()
	return s.measureAll()
}

// selfCommand runs this program in a role, under the wrapper's command line.
func selfCommand(role string, wrapper []string, args ...string) (*exec.Cmd, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := command(slices.Concat(wrapper, []string{self}, args)...)
	cmd.Env = append(os.Environ(), roleVariable+"="+role)
	return cmd, nil
}
