package main

// Probes verify a network fault from the hosts' point of view, independently of the router.

import (
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"
)

// portState is the outcome of an attempt to connect.
type portState string

const (
	portOpen    portState = "open"
	portRefused portState = "refused"
	portSilent  portState = "silent"
)

// probeTimeout exceeds the longest round-trip time of any row.
const probeTimeout = 1500 * time.Millisecond

// runProbe is the main function of a probe. It prints the port's state and the nanoseconds that the attempt took.
func runProbe(address string) error {
	start := time.Now()
	conn, err := net.DialTimeout("tcp", address, probeTimeout)
	took := time.Since(start)
	var timeout net.Error
	state := portOpen
	switch {
	case err == nil:
		conn.Close()
	case errors.Is(err, syscall.ECONNREFUSED):
		state = portRefused
	case errors.As(err, &timeout) && timeout.Timeout():
		state = portSilent
	default:
		return err
	}
	_, err = fmt.Println(state, took.Nanoseconds())
	return err
}

// expect connects from one host to another, and returns an error unless the port has the given state after at least minTime.
func (n *network) expect(from, to host, port int, want portState, minTime time.Duration) error {
	cmd, err := selfCommand(roleProbe, n.on(from), to.address(port))
	if err != nil {
		return err
	}
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("probe %s from %s: %w", to.address(port), from.ip(), err)
	}
	var state portState
	var took time.Duration
	if _, err := fmt.Sscan(string(out), &state, &took); err != nil {
		return fmt.Errorf("probe printed %q: %w", out, err)
	}
	if state != want || took < minTime {
		return fmt.Errorf("%s is %s from %s after %s, want %s after at least %s", to.address(port), state, from.ip(), took, want, minTime)
	}
	return nil
}
