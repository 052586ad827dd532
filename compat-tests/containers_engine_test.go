package compat

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/launcher"
)

// imageName is how the tests name the image. Some modules of testcontainers ask the tag which release of Confluent's image it is.
const imageName, imageTag = "streambus/streambus", "7.6.0"

// engineFolder is set in the process that runWithEngine starts.
const engineFolder = "COMPAT_ENGINE"

// goContainers is the program of Go's module, in that folder.
const goContainers = "go-containers"

// ownNetwork prepares the network of that process. Ports that are chosen by chance lie above those that compose files publish, such as 39092.
const ownNetwork = `ip link set lo up && echo 50000 60999 >/proc/sys/net/ipv4/ip_local_port_range`

// runWithEngine runs the calling test once more, in a process that has a network, processes and mounts of its own: a container engine there touches
// nothing of this machine, its containers' ports are nobody else's, and all ends with the process, however that ends.
func runWithEngine(t *testing.T) {
	t.Helper()
	for _, name := range []string{"dockerd", "docker", "docker-compose", "unshare"} {
		needTool(t, name)
	}
	if why := noNamespaces(); why != "" {
		leaveOut(t, "%s", why)
	}
	dir := memoryDir(t)
	layOutImage(t, dir)
	for _, args := range [][]string{ // here, where modules can be fetched
		{"-C", "drivers/containers/go", "build", "-o", filepath.Join(dir, goContainers), "."},
		{"-C", "drivers/go", "mod", "download"},
	} {
		if out, err := exec.Command("go", args...).CombinedOutput(); err != nil {
			t.Fatalf("go %s: %v\n%s", args, err, out)
		}
	}
	only := flag.Lookup("test.run").Value.String()
	if !strings.HasPrefix(only, t.Name()+"/") {
		only = "^" + t.Name() + "$"
	}
	again := exec.Command("unshare", "--net", "--mount", "--pid", "--mount-proc", "--fork", "--kill-child",
		"sh", "-c", `mount -t tmpfs none /run && `+ownNetwork+` && "$@"; exit $?`, "sh", os.Args[0], "-test.v", "-test.timeout=10m", "-test.run="+only)
	again.Env = append(os.Environ(), engineFolder+"="+dir, "STREAMBUS_BIN="+program,
		"DOCKER_HOST=unix://"+filepath.Join(dir, "docker.sock"), "DOCKER_CONFIG="+dir, "DOCKER_BUILDKIT=0",
		"TESTCONTAINERS_RYUK_DISABLED=true", "TESTCONTAINERS_HOST_OVERRIDE=127.0.0.1")
	again.SysProcAttr, again.WaitDelay = dieWithParent(), 5*time.Second
	out, err := again.CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Fatal(err)
	}
}

// layOutImage prepares what docker build needs, with the binary under test, and the libraries of one that was not built for the image.
func layOutImage(t *testing.T, dir string) {
	t.Helper()
	root := filepath.Join(dir, "image", "rootfs")
	commands := [][]string{{"mkdir", "-p", root}, {"cp", "../docker/Dockerfile", filepath.Dir(root)}, {"../docker/rootfs.sh", root, program}}
	libraries, _ := exec.Command("ldd", program).Output()
	for _, library := range regexp.MustCompile(`/\S+`).FindAllString(string(libraries), -1) {
		commands = append(commands, []string{"install", "-D", library, root + library})
	}
	for _, command := range commands {
		if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", strings.Join(command, " "), err, out)
		}
	}
}

// engine is a running container engine that has the image.
type engine struct{ t testing.TB }

// startEngine starts it in the process that runWithEngine has started. It ends with the test, and so do its containers.
func startEngine(t *testing.T) *engine {
	t.Helper()
	dir := os.Getenv(engineFolder)
	daemon := exec.Command("dockerd", "--iptables=false", "--ip-forward=false", "--ip=127.0.0.1", "--default-ulimit", "nofile=20000:20000", "--default-ulimit", "nproc=4096:4096",
		"--data-root", filepath.Join(dir, "data"), "--exec-root", filepath.Join(dir, "exec"), "--pidfile", filepath.Join(dir, "pid"), "--host", os.Getenv("DOCKER_HOST"))
	p, err := launcher.Start(daemon, filepath.Join(dir, "log"))
	noError(t, err)
	t.Cleanup(func() {
		_ = p.Signal(syscall.SIGTERM) // fails if it has exited
		<-p.Exited()
		if t.Failed() {
			t.Logf("end of the engine's log:\n%s", p.LogTail())
		}
	})
	eventually(t, "the engine answers", func() bool { return exec.Command("docker", "version").Run() == nil })
	e := &engine{t}
	began := time.Now()
	e.docker("build", "--quiet", "--tag", imageName, filepath.Join(dir, "image"))
	e.docker("tag", imageName, imageName+":"+imageTag)
	t.Logf("the image was built in %v", time.Since(began).Round(time.Millisecond))
	return e
}

// docker runs a command of the engine's and returns what it prints.
func (e *engine) docker(args ...string) string {
	e.t.Helper()
	out, err := exec.Command("docker", args...).CombinedOutput()
	if err != nil {
		e.t.Fatalf("docker %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// in gives the same for another test.
func (e *engine) in(t testing.TB) *engine { return &engine{t} }

// startedAfter is how long a container's broker took to say that it has started, since the script that starts it was there.
func (e *engine) startedAfter(id, script string) time.Duration {
	e.t.Helper()
	written, err := time.Parse("2006-01-02 15:04:05 -0700", strings.TrimSpace(e.docker("exec", id, "stat", "-c", "%z", script)))
	if err != nil {
		e.t.Fatal(err)
	}
	var started time.Time
	eventually(e.t, "the broker says that it has started", func() bool { // some wait only for its port
		for line := range strings.Lines(e.docker("logs", "--timestamps", id)) {
			if at, text, _ := strings.Cut(line, " "); strings.Contains(text, "Kafka Server started") {
				started, err = time.Parse(time.RFC3339Nano, at)
				return err == nil
			}
		}
		return false
	})
	return started.Sub(written)
}

// published is a broker, or several, that listen at ports of containers.
type published struct {
	addresses string
	nodes     int
}

func (p published) bootstrap() string { return p.addresses }
func (p published) replicas() int     { return min(3, p.nodes) }

func (p published) String() string { return fmt.Sprintf("%d nodes at %s", p.nodes, p.addresses) }
