package compat

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"
)

// postgres is a PostgreSQL server with logical replication. Its user and database are "postgres", without a password.
type postgres struct {
	t               *testing.T
	bin, host, port string
}

func startPostgres(t *testing.T) *postgres {
	t.Helper()
	installed, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb") // Debian keeps it off the path
	if len(installed) == 0 {
		needTool(t, "initdb")
		path, _ := exec.LookPath("initdb")
		installed = []string{path}
	}
	p := &postgres{t: t, bin: filepath.Dir(installed[len(installed)-1])}
	var err error
	p.host, p.port, err = net.SplitHostPort(freePorts(t, 1)[0])
	noError(t, err)

	dir := memoryDir(t)
	var asUser []string
	if os.Getuid() == 0 { // PostgreSQL refuses to run as root
		const nobody = 65534
		needTool(t, "setpriv")
		noError(t, os.Chown(dir, nobody, nobody))
		id := strconv.Itoa(nobody)
		asUser = []string{"setpriv", "--reuid", id, "--regid", id, "--clear-groups", "--pdeathsig", "QUIT"}
	}
	command := func(program string, args ...string) *exec.Cmd {
		line := slices.Concat(asUser, []string{filepath.Join(p.bin, program), "-D", dir}, args)
		cmd := exec.Command(line[0], line[1:]...)
		cmd.Dir = dir
		cmd.SysProcAttr = dieWithParent()
		return cmd
	}
	if out, err := command("initdb", "--username=postgres", "--auth=trust", "--encoding=UTF8", "--no-locale", "--no-sync").CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	server := command("postgres", "-h", p.host, "-p", p.port, "-k", "", "-c", "wal_level=logical", "-c", "fsync=off", "-c", "shared_buffers=16MB")
	log, err := os.Create(filepath.Join(t.TempDir(), "postgres.log"))
	noError(t, err)
	defer log.Close()
	server.Stderr = log
	noError(t, server.Start())
	t.Cleanup(func() {
		server.Process.Signal(syscall.SIGQUIT) // also ends its children
		server.Wait()
		if t.Failed() {
			t.Logf("end of PostgreSQL's log:\n%s", tail(log.Name(), 20))
		}
	})
	eventually(t, "PostgreSQL accepts connections", func() bool { return p.psql("SELECT 1").Run() == nil })
	return p
}

func (p *postgres) psql(sql string) *exec.Cmd {
	return exec.Command(filepath.Join(p.bin, "psql"), "--no-psqlrc", "-h", p.host, "-p", p.port, "-U", "postgres", "-c", sql)
}

func (p *postgres) exec(sql string) {
	p.t.Helper()
	if out, err := p.psql(sql).CombinedOutput(); err != nil {
		p.t.Fatalf("%s: %v\n%s", sql, err, out)
	}
}
