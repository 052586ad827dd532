package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/admin/bench"
)

// figures is one column of the table. Every run adds the same figures in the same order, until it fails.
type figures []struct{ name, value string }

func (f *figures) add(name, format string, args ...any) {
	*f = append(*f, struct{ name, value string }{name, fmt.Sprintf(format, args...)})
}

func writeFigures(w io.Writer, columns []figures) error {
	var table strings.Builder
	for i, figure := range columns[0] {
		fmt.Fprintf(&table, "| %s |", figure.name)
		for _, column := range columns {
			value := "failed"
			if i < len(column) {
				value = column[i].value
			}
			fmt.Fprintf(&table, " %s |", value)
		}
		if i == 0 {
			table.WriteString("\n|---|" + strings.Repeat("---|", len(columns)))
		}
		table.WriteString("\n")
	}
	_, err := io.WriteString(w, table.String())
	return err
}

// addCosts measures each node for the length of a sample.
func (r *manyNodesRun) addCosts(ctx context.Context, phase string) error {
	nodes := r.cluster.nodes
	active, err := r.cluster.activeController(ctx)
	if err != nil {
		return err
	}
	before, err := cpuTimes(nodes)
	began := time.Now()
	if err = errors.Join(err, pause(ctx, r.sample)); err != nil {
		return err
	}
	after, err := cpuTimes(nodes)
	took := time.Since(began)
	if err != nil {
		return err
	}
	var cpu, memory, connections []float64
	for i, node := range nodes {
		process, err := bench.Memory(node.PID())
		if err != nil {
			return err
		}
		cpu = append(cpu, 100*(after[i]-before[i]).Seconds()/took.Seconds())
		memory = append(memory, float64(process.Anonymous)/1e6)
		connections = append(connections, float64(countSockets(node.PID())))
	}
	add := func(name, format string, values []float64) {
		i := slices.Index(nodes, active)
		others := slices.Sorted(slices.Values(slices.Concat(values[:i], values[i+1:])))
		r.figures.add(phase+": "+name+" (median, maximum, active controller)", format+", "+format+", "+format,
			others[len(others)/2], others[len(others)-1], values[i])
	}
	add("CPU", "%.2f%%", cpu)
	add("memory", "%.0f MB", memory)
	add("connections", "%.0f", connections)
	return nil
}

func cpuTimes(nodes []*running) ([]time.Duration, error) {
	times := make([]time.Duration, len(nodes))
	for i, node := range nodes {
		var err error
		if times[i], err = cpuTime([]int{node.PID()}); err != nil {
			return nil, err
		}
	}
	return times, nil
}

// countSockets includes a node's three listeners.
func countSockets(pid int) (n int) {
	descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid)) // the pattern is valid
	for _, descriptor := range descriptors {
		if target, err := os.Readlink(descriptor); err == nil && strings.HasPrefix(target, "socket:") {
			n++
		}
	}
	return n
}
