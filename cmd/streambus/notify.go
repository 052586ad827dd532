package main

import (
	"log/slog"
	"net"
	"os"
	"strconv"
	"time"
)

// manager is the service manager that started this process, if it wants to be told how the process is: systemd, by the protocol of sd_notify(3).
// The zero manager is told nothing.
type manager struct {
	socket   string        // NOTIFY_SOCKET; it begins with @ if it has no file
	watchdog time.Duration // it kills a process from which it has heard nothing for so long; 0: never
	log      *slog.Logger
}

func findManager(log *slog.Logger) manager {
	m := manager{socket: os.Getenv("NOTIFY_SOCKET"), log: log}
	pid := os.Getenv("WATCHDOG_PID")
	if micros, err := strconv.ParseInt(os.Getenv("WATCHDOG_USEC"), 10, 64); err == nil && (pid == "" || pid == strconv.Itoa(os.Getpid())) {
		m.watchdog = time.Duration(micros) * time.Microsecond
	}
	return m
}

// notifyTimeout limits a write to a service manager whose queue is full, which would otherwise block the shutdown.
const notifyTimeout = time.Second

// tell sends lines such as READY=1. A broker does not fail because nobody listens.
func (m manager) tell(lines string) {
	if m.socket == "" {
		return
	}
	c, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: m.socket, Net: "unixgram"})
	if err == nil {
		defer c.Close()
		_ = c.SetWriteDeadline(time.Now().Add(notifyTimeout)) // Write reports a broken socket
		_, err = c.Write([]byte(lines))
	}
	if err != nil {
		m.log.Warn("cannot notify the service manager", "tell", lines, "error", err)
	}
}

// feed tells the watchdog that the process lives, three times in its period, as long as responds returns without an error. While that hangs, the
// watchdog hears nothing.
func (m manager) feed(responds func() error, ended <-chan struct{}) {
	if m.socket == "" || m.watchdog <= 0 {
		return
	}
	ticker := time.NewTicker(m.watchdog / 3)
	defer ticker.Stop()
	for {
		if err := responds(); err == nil {
			m.tell("WATCHDOG=1")
		} else {
			m.log.Warn("watchdog health check failed", "error", err)
		}
		select {
		case <-ticker.C:
		case <-ended:
			return
		}
	}
}
