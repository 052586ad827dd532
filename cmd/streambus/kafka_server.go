package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/cmd/streambus/internal/running"
	"github.com/streambus/streambus/internal/config"
)

const (
	serverStartTool = "kafka-server-start"
	serverStopTool  = "kafka-server-stop"
)

// serverStart is serve with the command line of kafka-server-start.
func serverStart(args []string, io stdio) error {
	const usage = "USAGE: kafka-server-start [-daemon] server.properties [--override property=value]*"
	daemon := len(args) > 0 && args[0] == "-daemon"
	if daemon {
		args = args[1:]
	}
	if slices.Contains(args, "--version") {
		fmt.Fprintln(io.out, kafkaVersion)
		return nil
	}
	if len(args) == 0 || args[0] == "" || strings.HasPrefix(args[0], "-") {
		return errors.New(usage)
	}
	var src sourceFlags
	c := &cobra.Command{Use: serverStartTool}
	src.add(c)
	src.file = args[0]
	for i := 1; i < len(args); i++ {
		property, ok := strings.CutPrefix(args[i], "--override=")
		if args[i] == "--override" && i+1 < len(args) {
			i++
			property, ok = args[i], true
		}
		if !ok {
			return fmt.Errorf("argument %d is not --override property=value. %s", i+1, usage) // by position: it may be a password
		}
		src.set = append(src.set, property)
	}
	cfg, warnings, err := src.load(c)
	if err != nil {
		return err
	}
	if daemon {
		return startDaemon(args)
	}
	defer registerServer(cfg, io)()
	a := &app{stdio: stdio{err: io.out}, signals: make(chan os.Signal, 2)} // Kafka logs to standard output
	return a.serve(cfg, warnings, startNode)
}

// registerServer lets kafka-server-stop find this process until the result is called. A server also runs without that, for example
// on a read-only file system.
func registerServer(cfg *config.Config, io stdio) (unregister func()) {
	unregister, err := running.Register(running.Dir(), cfg.Int("node.id"), cfg.List("process.roles"))
	if err != nil {
		newLogger(io.err, cfg).Info("kafka-server-stop will not find this server", "error", err)
		return func() {}
	}
	return unregister
}

// daemonTimeout limits the wait for a background server to register.
const daemonTimeout = time.Minute

// startDaemon starts the server in a session of its own, and returns once kafka-server-stop can find it.
func startDaemon(args []string) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	if _, err := running.List(running.Dir()); err != nil {
		return err
	}
	dir := cmp.Or(os.Getenv("LOG_DIR"), "logs")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("%w: set LOG_DIR to a writable directory", err)
	}
	log, err := os.OpenFile(filepath.Join(dir, "kafkaServer.out"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o640)
	if err != nil {
		return err
	}
	defer log.Close()
	child := &exec.Cmd{Path: program, Args: append([]string{serverStartTool}, args...), Stdout: log, Stderr: log, SysProcAttr: &syscall.SysProcAttr{Setsid: true}}
	if err := child.Start(); err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- child.Wait() }()
	for deadline := time.Now().Add(daemonTimeout); time.Now().Before(deadline); {
		select {
		case <-ended:
			return fmt.Errorf("the server ended during startup: see %s", log.Name())
		case <-time.After(20 * time.Millisecond):
		}
		servers, err := running.List(running.Dir())
		if err != nil || slices.ContainsFunc(servers, func(s running.Server) bool { return s.PID == child.Process.Pid }) {
			return err
		}
	}
	return fmt.Errorf("the server runs as process %d, but kafka-server-stop cannot find it: see %s", child.Process.Pid, log.Name())
}

var stopSignals = map[string]syscall.Signal{
	"TERM": syscall.SIGTERM, "15": syscall.SIGTERM, "INT": syscall.SIGINT, "2": syscall.SIGINT, "KILL": syscall.SIGKILL, "9": syscall.SIGKILL,
}

// parseServerFilter reads the options of kafka-server-stop. Kafka's script stops all servers after an empty or misspelled one.
func parseServerFilter(args []string, io stdio) (func(running.Server) bool, error) {
	const usage = "USAGE: kafka-server-stop [--node-id=ID] [--process-role=ROLES]"
	values := map[string]string{}
	for i := 0; i < len(args); i++ {
		name, value, attached := strings.Cut(args[i], "=")
		if !attached && i+1 < len(args) {
			i++
			value = args[i]
		}
		if name != "--node-id" && name != "--process-role" || values[name] != "" || strings.TrimSpace(value) == "" {
			return nil, errors.New(usage)
		}
		values[name] = value
	}
	if text := values["--node-id"]; text != "" {
		if len(values) > 1 {
			fmt.Fprintln(io.out, "When both node-id and process-role are provided, the value for node-id will take precedence")
		}
		id, err := strconv.Atoi(text)
		if err != nil {
			return nil, errors.New(usage)
		}
		return func(s running.Server) bool { return s.NodeID == id }, nil
	}
	roles := slices.Sorted(strings.SplitSeq(values["--process-role"], ","))
	return func(s running.Server) bool {
		return len(args) == 0 || slices.Equal(roles, slices.Sorted(slices.Values(s.Roles)))
	}, nil
}

// serverStop signals the servers that this user has started with kafka-server-start or the image's entrypoint. It does not wait.
func serverStop(args []string, io stdio) error {
	selected, err := parseServerFilter(args, io)
	if err != nil {
		return err
	}
	name := strings.TrimPrefix(strings.ToUpper(cmp.Or(os.Getenv("SIGNAL"), "TERM")), "SIG")
	signal, ok := stopSignals[name]
	if !ok {
		return errors.New("SIGNAL must be TERM, INT or KILL")
	}
	servers, err := running.List(running.Dir())
	if err != nil {
		return err
	}
	if servers = slices.DeleteFunc(servers, func(s running.Server) bool { return !selected(s) }); len(servers) == 0 {
		fmt.Fprintln(io.out, "No kafka server to stop")
		return errors.New("this tool finds only servers that the same user started with kafka-server-start or the container's entrypoint")
	}
	var errs []error
	for _, s := range servers {
		switch err := s.Signal(signal); {
		case err == nil:
			fmt.Fprintf(io.err, "Sent signal %s to node %d (process %d).\n", name, s.NodeID, s.PID)
		case !errors.Is(err, os.ErrProcessDone):
			errs = append(errs, fmt.Errorf("signal node %d (process %d): %w", s.NodeID, s.PID, err))
		}
	}
	return errors.Join(errs...)
}
