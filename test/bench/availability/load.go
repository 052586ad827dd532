package main

import (
	"bufio"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/testing/launcher"
)

//go:embed Load.java
var loadSource []byte

const (
	partitionCount = 2 * nodeCount
	recordInterval = 100 * time.Millisecond // per partition
)

type record struct {
	partition int
	value     string // unique
}

// history is what the clients of one row have achieved.
type history struct {
	topic        string
	writes       successes // acknowledgements
	reads        successes // first deliveries of records
	commits      []time.Time
	acknowledged []record
	delivered    map[record]bool
}

// add records one output line of Load.java. It ignores the lines of earlier rows.
func (h *history) add(line string, now time.Time) error {
	var event, topic string
	var r record
	if _, err := fmt.Sscan(line, &event, &topic, &r.partition, &r.value); err != nil || r.partition < 0 || r.partition >= partitionCount {
		return fmt.Errorf("unexpected output of the clients: %q", line)
	}
	if topic != h.topic {
		return nil
	}
	switch event {
	case "written":
		h.acknowledged = append(h.acknowledged, r)
		h.writes[r.partition] = append(h.writes[r.partition], now)
	case "read":
		if !h.delivered[r] {
			h.delivered[r] = true
			h.reads[r.partition] = append(h.reads[r.partition], now)
		}
	case "committed":
		h.commits = append(h.commits, now)
	}
	return nil
}

// load is the JVM that runs Load.java.
type load struct {
	process  *launcher.Process
	commands io.Writer

	mu      sync.Mutex
	history history
	err     error
}

func startLoad(s settings, logFile string) (*load, error) {
	source := filepath.Join(s.dir, "Load.java")
	if err := os.WriteFile(source, loadSource, 0o600); err != nil {
		return nil, err
	}
	var bootstrap []string
	for _, h := range nodeHosts {
		bootstrap = append(bootstrap, h.address(brokerPort))
	}
	cmd := command(s.java("INFO", source, strings.Join(bootstrap, ","), fmt.Sprint(partitionCount), fmt.Sprint(recordInterval.Milliseconds()))...)
	commands, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	events, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	l := &load{commands: commands}
	if l.process, err = launcher.Start(cmd, logFile); err != nil {
		return nil, err
	}
	go func() {
		var err error
		for lines := bufio.NewScanner(events); err == nil && lines.Scan(); {
			l.mu.Lock()
			err = l.history.add(lines.Text(), time.Now())
			l.mu.Unlock()
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.err = errors.Join(fmt.Errorf("the clients have failed, see %s", logFile), err)
	}()
	return l, nil
}

// begin starts new clients with an empty history.
func (l *load) begin(topic, group string) error {
	l.mu.Lock()
	l.history = history{topic: topic, delivered: map[record]bool{}}
	l.mu.Unlock()
	_, err := fmt.Fprintln(l.commands, topic, group)
	return err
}

func (l *load) end() error {
	_, err := fmt.Fprintln(l.commands)
	return err
}

// snapshot returns the history so far, without its map. The slices can be shared, because they are only appended to.
func (l *load) snapshot() (history, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.history
	h.delivered = nil
	return h, l.err
}
