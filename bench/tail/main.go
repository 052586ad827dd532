// Command tail explains the slowest percent of a running cluster's Produce requests. It needs Linux, root, tcpdump, and plaintext
// listeners on the loopback interface.
//
// A packet capture gives each request's time in the broker, from its arrival in the socket to its response (requests.go). That works for
// Kafka too. Execution traces of the StreamBus nodes then show what they did meanwhile (activity.go, shares.go).
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

func main() {
	ports := flag.String("ports", "9092", "the brokers' client ports, separated by commas")
	admins := flag.String("admin", "", "the nodes' admin addresses, separated by commas; without them, only the times are printed")
	duration := flag.Duration("duration", 10*time.Second, "how long to observe")
	awaitsSyncs := flag.Bool("syncs", false, "acknowledgements wait for syncs, as under the flush policy always")
	flag.Parse()
	list := func(s string) []string { return strings.FieldsFunc(s, func(r rune) bool { return r == ',' }) }
	if err := run(list(*ports), list(*admins), *duration, *awaitsSyncs); err != nil {
		fmt.Fprintln(os.Stderr, "tail:", err)
		os.Exit(1)
	}
}

func run(ports, admins []string, duration time.Duration, awaitsSyncs bool) error {
	// Growing buffers would compete with the nodes for the processors.
	dir, err := os.MkdirTemp("", "streambus-tail-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	captureFile := filepath.Join(dir, "capture")
	traceFile := func(node int) string { return filepath.Join(dir, strconv.Itoa(node)) }
	var group errgroup.Group
	group.Go(func() error { return capturePackets(captureFile, ports, duration) })
	for i, address := range admins {
		group.Go(func() error { return fetchTrace(traceFile(i), address, duration+2*settleTime) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	capture, err := os.ReadFile(captureFile)
	if err != nil {
		return err
	}
	requests, err := produceRequests(capture, ports)
	if err != nil {
		return err
	}
	if len(requests) < 100 {
		return fmt.Errorf("captured only %d Produce requests", len(requests))
	}
	slices.SortFunc(requests, func(a, b interval) int { return cmp.Compare(a.length(), b.length()) })
	slowest := requests[len(requests)*99/100:]
	fmt.Printf("%d Produce requests, time in the broker: median %s, p99 %s, maximum %s\n",
		len(requests), millis(requests[len(requests)/2].length()), millis(slowest[0].length()), millis(slowest[len(slowest)-1].length()))
	var all []activity
	for i := range admins {
		found, err := activities(traceFile(i), awaitsSyncs)
		if err != nil {
			return fmt.Errorf("trace of %s: %w", admins[i], err)
		}
		all = append(all, found...)
	}
	if len(admins) > 0 {
		printShares(divide(slowest, all), len(slowest))
	}
	return nil
}

func millis(d time.Duration) string { return fmt.Sprintf("%.2f ms", d.Seconds()*1e3) }

// settleTime keeps the start and the end of the traces, which stop the world, out of the capture.
const settleTime = 500 * time.Millisecond

func capturePackets(file string, ports []string, duration time.Duration) error {
	out, err := os.Create(file)
	if err != nil {
		return err
	}
	defer out.Close()
	time.Sleep(settleTime)
	ctx, cancel := context.WithTimeout(context.Background(), duration)
	defer cancel()
	cmd := exec.CommandContext(ctx, "tcpdump", "-i", "lo", "-s", "512", "-B", "65536", "--time-stamp-precision=nano", "-w", "-", "tcp port "+strings.Join(ports, " or "))
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	var messages strings.Builder
	cmd.Stdout = out
	cmd.Stderr = &messages
	err = cmd.Run()
	if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(messages.String(), "\n0 packets dropped by kernel") {
		return fmt.Errorf("tcpdump failed or dropped packets: %v: %s", err, &messages)
	}
	return nil
}

func fetchTrace(file, address string, duration time.Duration) error {
	resp, err := http.Get(fmt.Sprintf("http://%s/debug/pprof/trace?seconds=%g", address, duration.Seconds()))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("trace of %s: %s", address, resp.Status)
	}
	out, err := os.Create(file)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, resp.Body)
	return errors.Join(err, out.Close())
}
