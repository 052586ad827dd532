package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/streambus/streambus/admin/bench"
)

// connection is one direction of a TCP connection.
type connection struct{ local, peer string }

// socketLine matches a socket of `ss -tinpHO`, which omits counters that are zero.
var socketLine = regexp.MustCompile(`(\S+) +(\S+) +users:\(\("[^"]*",pid=(\d+),(?:.* bytes_received:(\d+))?`)

// listSockets returns the TCP sockets on the loopback address. A JVM's have its IPv6 form.
func listSockets(ctx context.Context) (string, error) {
	sockets, err := exec.CommandContext(ctx, "ss", "-tinpHO", "src", "127.0.0.1").Output()
	if err != nil {
		return "", fmt.Errorf("ss: %w", err)
	}
	return string(sockets), nil
}

// receivedBetween returns the payload received on each connection that has one of the processes at one end, and another at the other.
func receivedBetween(sockets string, pids []int) map[connection]int64 {
	owners := map[connection]int{}
	received := map[connection]int64{}
	for _, m := range socketLine.FindAllStringSubmatch(sockets, -1) {
		if pid, _ := strconv.Atoi(m[3]); slices.Contains(pids, pid) {
			c := connection{m[1], m[2]}
			owners[c] = pid
			received[c], _ = strconv.ParseInt(m[4], 10, 64)
		}
	}
	for c, pid := range owners {
		if peer, ok := owners[connection{c.peer, c.local}]; !ok || peer == pid {
			delete(received, c)
		}
	}
	return received
}

// clusterCounters is a reading of a storeCluster's I/O.
type clusterCounters struct {
	at                              time.Time
	received                        map[connection]int64
	store                           [3]storeCounts
	logBytes, cacheBytes, diskBytes float64 // written by all nodes
}

func (c storeCluster) counters(ctx context.Context) (r clusterCounters, err error) {
	sockets, err := listSockets(ctx)
	if err != nil {
		return r, err
	}
	r.at = time.Now()
	r.received = receivedBetween(sockets, c.pids())
	for i, p := range c.proxies {
		r.store[i] = p.read()
	}
	for _, node := range c.nodes() {
		logs, logErr := node.metric(ctx, "streambus_log_written_bytes_total")
		disk, diskErr := bench.Written(node.PID())
		cache, cacheErr := diskBytes(filepath.Join(node.place.dir, "data", "cold", "diskless"))
		if err := errors.Join(logErr, diskErr, cacheErr); err != nil {
			return r, err
		}
		r.logBytes += logs
		r.diskBytes += float64(disk)
		r.cacheBytes += float64(cache)
	}
	return r, nil
}

// since returns the figures of a period with a steady load.
func (r clusterCounters) since(before clusterCounters, bytesPerSecond float64) (values, error) {
	if len(before.received) == 0 {
		return nil, errors.New("ss shows no connections between the nodes")
	}
	for c := range before.received {
		if _, open := r.received[c]; !open {
			return nil, fmt.Errorf("the connection between %s and %s was closed, so its bytes are unknown", c.local, c.peer)
		}
	}
	seconds := r.at.Sub(before.at).Seconds()
	percent := 100 / (bytesPerSecond * seconds)
	v := values{
		toLogs:  (r.logBytes - before.logBytes) * percent,
		toCache: (r.cacheBytes - before.cacheBytes) * percent,
		toDisks: (r.diskBytes - before.diskBytes) * percent,
	}
	for c, n := range r.received {
		v[betweenNodes] += float64(n-before.received[c]) * percent
	}
	for i, node := range r.store {
		if uploads := float64(node.walUploads-before.store[i].walUploads) / seconds; uploads > v[walUploads] {
			v[walUploads] = uploads
			v[walUploadLimit] = 5 + float64(node.walBytes-before.store[i].walBytes)/(2<<20)/seconds
		}
		v[maxDownloads] = max(v[maxDownloads], float64(node.maxDownloads))
		v[allRequests] += float64(node.requests)
	}
	return v, nil
}
