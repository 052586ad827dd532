package modeltest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/node"
)

// volumes gives access to the in-memory disks of a cluster.
type volumes struct {
	mu          sync.Mutex
	current     [maxNodeID + 1]env.FS       // by node ID
	beforeStart [maxNodeID + 1]func(env.FS) // runs once
	snapshot    *diskSnapshot               // the latest, or nil
}

type diskSnapshot struct {
	node int32
	fs   *env.MemFS
	dirs []string
}

func (v *volumes) wrap(node int, fs env.FS) env.FS {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.current[node] = fs
	if change := v.beforeStart[node]; change != nil {
		v.beforeStart[node] = nil
		change(fs)
	}
	return fs
}

func (v *volumes) beforeNextStart(node int32, change func(env.FS)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.beforeStart[node] = change
}

// copyDisks returns the synced state of a node's disks.
func (r *run) copyDisks(node int32) *diskSnapshot {
	r.volumes.mu.Lock()
	defer r.volumes.mu.Unlock()
	s := &diskSnapshot{node: node}
	s.fs = r.volumes.current[node].(interface {
		Crash(int, *rand.Rand) *env.MemFS
	}).Crash(0, nil)
	names, err := s.fs.List("/")
	r.must("snapshot is readable", err)
	for _, name := range names {
		s.dirs = append(s.dirs, path.Join("/", name))
	}
	return s
}

// snapshotNode takes a snapshot of a node's disks, while it runs or after a controlled shutdown.
type snapshotNode struct {
	Node    int32
	Stopped bool `json:",omitempty"`
}

func (op *snapshotNode) generate(g *generator) { *op = snapshotNode{g.node(), g.oneIn(3)} }

func (op *snapshotNode) apply(r *run) {
	r.startAllNodes()
	if op.Stopped {
		(&stopNode{Node: op.Node}).apply(r)
	}
	r.volumes.snapshot = r.copyDisks(op.Node)
	r.startAllNodes()
}

// rollBackNode puts the latest snapshot back. All replicas are in sync before, so no acknowledged record may be lost.
type rollBackNode struct {
	Dir int `json:",omitempty"` // the only log directory to put back, from 1; 0 for all
	// Outage is the order in which all nodes stop first. If it is empty, the other nodes keep running.
	Outage []int32 `json:",omitempty"`
	Kill   bool    `json:",omitempty"`
	MinISR int     `json:",omitempty"` // of all topics during the outage, if above 1
}

func (op *rollBackNode) generate(g *generator) {
	all := g.nodes(len(nodeIDs))
	*op = rollBackNode{pick(g, 0, 0, 0, 1, 2), pick(g, nil, all, all, all), !g.oneIn(3), pick(g, 0, 2)}
}

func (op *rollBackNode) apply(r *run) {
	s := r.volumes.snapshot
	if s == nil {
		return
	}
	r.startAllNodes()
	r.awaitFullISR()
	if op.MinISR > 1 {
		r.setMinISR(op.MinISR)
	}
	for _, p := range r.partitions() {
		r.writePlain(p, "+", nil)
	}
	for i, id := range op.Outage {
		r.must("node stops", stop(r.node(id), op.Kill || i > 0)) // a controlled shutdown needs a quorum
	}
	r.must("node stops", stop(r.node(s.node), op.Kill))
	var err error
	r.volumes.beforeNextStart(s.node, func(fs env.FS) { err = s.putBack(fs, op.Dir) })
	r.restartAll(r.site)
	r.must("snapshot is put back", err)
	r.awaitFullISR()
	if op.MinISR > 1 {
		r.setMinISR(1)
	}
	for _, p := range r.partitions() {
		r.writePlain(p, "+", nil)
		r.verify(p, readOptions{})
	}
}

func (s *diskSnapshot) putBack(fs env.FS, only int) error {
	for i, dir := range s.dirs {
		if only != 0 && only != i+1 {
			continue
		}
		if err := fs.RemoveAll(dir); err != nil {
			return err
		}
		if _, err := vfs.Clone(s.fs.VFS(), fs.VFS(), dir, dir, vfs.CloneSync); err != nil {
			return err
		}
	}
	return fs.SyncDir("/")
}

func (r *run) setMinISR(n int) {
	value := map[string]string{"min.insync.replicas": fmt.Sprint(n)}
	r.setConfigs(kmsg.ConfigResourceTypeBroker, "", value)
	for _, t := range sortedValues(r.topics) {
		r.setConfigs(kmsg.ConfigResourceTypeTopic, t.name, value)
	}
}

// cloneNode starts a copy of a running node's disks on other ports. The copy must be rejected, and the original must keep serving.
type cloneNode struct{ Node int32 }

func (op *cloneNode) generate(g *generator) { op.Node = g.node() }

func (op *cloneNode) apply(r *run) {
	r.startAllNodes()
	s := r.copyDisks(op.Node)
	properties := maps.Clone(brokerConfig)
	maps.Copy(properties, map[string]string{
		"node.id":                        fmt.Sprint(op.Node),
		"log.dirs":                       strings.Join(s.dirs, ","),
		"listeners":                      "CLIENT://127.0.0.1:0",
		"listener.security.protocol.map": "CLIENT:PLAINTEXT",
		"inter.broker.listener.name":     "CLIENT",
		"cluster.listener":               "127.0.0.1:0",
		"admin.listener":                 "",
	})
	cfg, _, err := config.Load(config.Sources{Flags: properties})
	r.must("clone is configured", err)
	e := env.System()
	e.FS = s.fs
	ctx, cancel := context.WithTimeout(r.t.Context(), *waitTimeout)
	defer cancel()
	_, err = node.Start(ctx, node.Options{Config: cfg, Env: e, Logger: r.log.With("clone", op.Node)})
	if !errors.Is(err, kafkaproto.ErrDuplicateBrokerRegistration) {
		r.failf("clone is rejected", "the start of a copy of node %d returned %v", op.Node, err)
	}
	r.awaitFullISR()
}
