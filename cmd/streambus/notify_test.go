package main

import (
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/config"
)

// listenAsManager makes the socket of a service manager, and returns what it is told next.
func listenAsManager(t *testing.T) func() string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "notify")
	l, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	t.Setenv("NOTIFY_SOCKET", path)
	return func() string {
		t.Helper()
		buf := make([]byte, 4096)
		_ = l.SetReadDeadline(time.Now().Add(30 * time.Second))
		n, err := l.Read(buf)
		if err != nil {
			t.Fatal(err)
		}
		return string(buf[:n])
	}
}

func TestTheServiceManagerIsToldHowTheBrokerIs(t *testing.T) {
	next := listenAsManager(t)
	t.Setenv("WATCHDOG_USEC", "3000") // the broker says every millisecond that it lives
	cfg, _, err := config.Load(config.Sources{})
	if err != nil {
		t.Fatal(err)
	}
	hang, hanging := make(chan struct{}), make(chan struct{})
	asked := 0
	n := &fakeNode{ended: make(chan error), stop: func(context.Context) error { return nil }, responds: func() error {
		if asked++; asked == 4 {
			close(hanging)
			<-hang
		}
		return nil
	}}
	defer close(hang)
	signals, served := make(chan os.Signal, 1), make(chan error, 1)
	go func() {
		served <- serve(cfg, slog.New(slog.DiscardHandler), func(context.Context, *config.Config, *slog.Logger) (server, error) { return n, nil }, signals)
	}()
	for _, want := range []string{"STATUS=Starting", "READY=1\nSTATUS=Serving 127.0.0.1:0", "WATCHDOG=1", "WATCHDOG=1", "WATCHDOG=1"} {
		if got := next(); !strings.HasPrefix(got, want) {
			t.Fatalf("told %q, want %q", got, want)
		}
	}
	<-hanging
	signals <- syscall.SIGTERM
	if got := next(); !strings.HasPrefix(got, "STOPPING=1\n") {
		t.Errorf("while the broker hangs: told %q", got)
	}
	if err := <-served; err != nil {
		t.Error(err)
	}
}

func TestTheWatchdogOfAnotherProcessIsNotFed(t *testing.T) {
	t.Setenv("WATCHDOG_USEC", "3000")
	t.Setenv("WATCHDOG_PID", "1")
	if m := findManager(slog.New(slog.DiscardHandler)); m.watchdog != 0 {
		t.Errorf("period %v", m.watchdog)
	}
}

func TestFullNotifyQueueDoesNotBlock(t *testing.T) {
	t.Chdir(t.TempDir()) // the path of a socket must be short
	unread, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: "notify", Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer unread.Close()
	var logged strings.Builder
	m := manager{socket: "notify", log: slog.New(slog.NewTextHandler(&logged, nil))}
	for sent := 0; logged.Len() == 0; sent++ {
		if sent == 100_000 {
			t.Fatal("no failed notification was logged")
		}
		m.tell("WATCHDOG=1")
	}
}
