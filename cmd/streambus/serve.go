package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
)

// drainTimeout limits the time of a clean stop.
const drainTimeout = 30 * time.Second

func newServe(a *app) *cobra.Command {
	var src sourceFlags
	c := &cobra.Command{
		Use:   "serve [FILE]",
		Short: "Run a broker",
		Long: `Runs a broker. By default it listens on 127.0.0.1:9092 and stores its data in ./data, which is created and formatted if
necessary.

Configuration sources, highest precedence first: flags, --set, the environment (KAFKA_NODE_ID sets node.id), the
properties file (FILE or --config), defaults. "streambus config print" shows the result.

SIGTERM or SIGINT starts a graceful shutdown. A second signal exits immediately.`,
		Example: `  streambus serve
  streambus serve --data-dir /var/lib/streambus --listen 0.0.0.0:9092 --advertise broker1.example.com:9092
  streambus serve --node-id 1 --quorum 1@a.example.com:9093,2@b.example.com:9093,3@c.example.com:9093 --listen a.example.com:9092 --cluster-listen a.example.com:9093
  streambus serve --node-id 4 --join a.example.com:9093 --listen d.example.com:9092 --cluster-listen d.example.com:9093
  streambus serve server.properties --set num.partitions=12
  KAFKA_LISTENERS=PLAINTEXT://:9092 streambus serve --log-format json`,
		Args: takes(0, 1),
	}
	src.add(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		if len(args) > 0 {
			if err := src.useFile(c, args[0]); err != nil {
				return err
			}
		}
		cfg, warnings, err := src.load(c)
		if err != nil {
			return err
		}
		return a.serve(cfg, warnings, startNode)
	}
	return c
}

// serve logs the configuration's warnings, and runs a node until it ends or the process gets a signal.
func (a *app) serve(cfg *config.Config, warnings []config.Warning, start starter) error {
	logger := newLogger(a.err, cfg)
	for _, w := range warnings {
		logger.Warn(w.Text, "key", w.Key)
	}
	signal.Notify(a.signals, os.Interrupt, syscall.SIGTERM)
	defer signal.Stop(a.signals)
	return serve(cfg, logger, start, a.signals)
}

// server has the methods of a node that serve needs.
type server interface {
	Addr() string
	Stop(context.Context) error
	Wait() error     // returns the reason when it ends
	Responds() error // hangs if the node does
}

type starter func(context.Context, *config.Config, *slog.Logger) (server, error)

// serve runs a node until it ends by itself or by a signal. The first signal stops it cleanly, the second one at once.
// A node whose metadata has diverged starts again.
func serve(cfg *config.Config, logger *slog.Logger, start starter, signals <-chan os.Signal) error {
	for {
		if err := serveOnce(cfg, logger, start, signals); err != errRestart {
			return err
		}
	}
}

// errRestart means that the node has stopped completely, and must start again.
var errRestart = errors.New("restart")

func serveOnce(cfg *config.Config, logger *slog.Logger, start starter, signals <-chan os.Signal) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	systemd := findManager(logger)
	systemd.tell("STATUS=Starting: waiting for the metadata quorum and loading logs")
	n, first, err := startUnlessStopped(cancel, func() (server, error) { return start(ctx, cfg, logger) }, signals)
	if err != nil {
		return fmt.Errorf("start: %w", err)
	}
	if n == nil {
		logger.Info("stopped during startup")
		return nil
	}
	ended := make(chan error, 1)
	go func() { ended <- n.Wait() }()
	if first == nil {
		systemd.tell("READY=1\nSTATUS=" + strings.TrimSpace("Serving "+n.Addr()))
		go systemd.feed(n.Responds, ctx.Done())
		select {
		case err := <-ended:
			if errors.Is(err, controller.ErrDiverged) {
				return stopForRestart(ctx, n)
			}
			return err
		case first = <-signals:
		}
	}
	logger.Info("stopping", "signal", first.String())
	systemd.tell("STOPPING=1\nSTATUS=Stopping: transferring leadership and completing pending requests")
	drain, cancelDrain := context.WithTimeout(context.WithoutCancel(ctx), drainTimeout)
	defer cancelDrain()
	stopped := make(chan error, 1)
	go func() { stopped <- n.Stop(drain) }()
	select {
	case err := <-stopped:
		if err != nil {
			return fmt.Errorf("stop: %w", err)
		}
		logger.Info("stopped")
		return nil
	case s := <-signals:
		return errors.New("stopped immediately by a second " + s.String())
	}
}

// stopForRestart returns errRestart once a node has released its ports and directories. Requests in flight get little
// time, because they are served with the wrong metadata.
func stopForRestart(ctx context.Context, n server) error {
	drain, cancel := context.WithTimeout(ctx, restartDrainTimeout)
	defer cancel()
	if err := n.Stop(drain); err != nil && !errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("stop to reload the metadata: %w", err)
	}
	return errRestart
}

const restartDrainTimeout = 2 * time.Second

// startUnlessStopped starts a node. A start may wait for other nodes without end, so a signal cancels it: then there is neither a node
// nor an error, or a node that had just started, with the signal. A start that hangs on a disk ignores that, and is abandoned after
// drainTimeout.
func startUnlessStopped(cancel func(), start func() (server, error), signals <-chan os.Signal) (server, os.Signal, error) {
	type result struct {
		n   server
		err error
	}
	done := make(chan result, 1)
	go func() {
		n, err := start()
		done <- result{n, err}
	}()
	select {
	case r := <-done:
		return r.n, nil, r.err
	case first := <-signals:
		cancel()
		select {
		case r := <-done:
			if r.err != nil {
				return nil, first, nil
			}
			return r.n, first, nil
		case <-time.After(drainTimeout):
			return nil, first, fmt.Errorf("still running %v after %s; a disk may be stalled. The next start recovers as after a crash", drainTimeout, first)
		case second := <-signals:
			return nil, first, errors.New("stopped immediately by a second " + second.String())
		}
	}
}

// newLogger makes a logger that writes one line for each event. It reads the level from cfg each time, because the level can change.
func newLogger(w io.Writer, cfg *config.Config) *slog.Logger {
	o := &slog.HandlerOptions{Level: cfg, ReplaceAttr: errorsInOneLine}
	if cfg.String("log.format") == "json" {
		return slog.New(slog.NewJSONHandler(w, o))
	}
	return slog.New(slog.NewTextHandler(w, o))
}

// errorsInOneLine writes what an error says. slog would ask it for all it has, and Pebble's errors then print their stacks.
func errorsInOneLine(_ []string, a slog.Attr) slog.Attr {
	if a.Value.Kind() == slog.KindAny {
		if err, ok := a.Value.Any().(error); ok {
			a.Value = slog.StringValue(err.Error())
		}
	}
	return a
}
