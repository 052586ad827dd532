package main

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/streambus/streambus/test/bench/internal/child"
	"github.com/streambus/streambus/test/bench/internal/kafkajars"
)

// loadProcess is a client program that runs a load for each line of its input.
type loadProcess struct {
	cmd   *exec.Cmd
	dir   string
	stdin io.WriteCloser
	lines chan string // closed when the process has ended
}

// startJavaLoad has the JVM compile the load from its source. Its classes are those of Kafka's jars.
func (s *settings) startJavaLoad(ctx context.Context, name string, code []byte, options ...string) (*loadProcess, error) {
	if err := kafkajars.Fetch(ctx, s.jars, s.log); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(s.dir, "streambus-load-")
	if err != nil {
		return nil, err
	}
	source := filepath.Join(dir, name)
	j := &loadProcess{dir: dir, lines: make(chan string, 1)}
	j.cmd = exec.Command("java", append(options, "-cp", filepath.Join(s.jars, "*"), source)...)
	j.cmd.Stderr = s.log
	out, err := j.cmd.StdoutPipe()
	if err == nil {
		j.stdin, err = j.cmd.StdinPipe()
	}
	if err == nil {
		err = os.WriteFile(source, code, 0o600)
	}
	if err == nil {
		err = child.Start(j.cmd, syscall.SIGKILL, j.cmd.Start)
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	go func() {
		defer close(j.lines)
		for in := bufio.NewScanner(out); in.Scan(); {
			j.lines <- in.Text()
		}
	}()
	return j, nil
}

// end kills the process, which has nothing to keep.
func (j *loadProcess) end() error {
	_ = j.cmd.Process.Kill()
	for range j.lines {
	}
	_ = j.cmd.Wait()
	return os.RemoveAll(j.dir)
}

func (j *loadProcess) line(ctx context.Context) (string, error) {
	select {
	case <-ctx.Done():
		return "", ctx.Err()
	case line, ok := <-j.lines:
		if !ok {
			return "", errors.New("the load generator exited")
		}
		return line, nil
	}
}
