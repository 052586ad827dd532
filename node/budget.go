package node

import (
	"cmp"
	"fmt"
	"log/slog"
	"net"
	"runtime"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/resources"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
)

// budget is the memory and the file descriptors that a node may use.
type budget struct {
	memory      resources.Memory
	source      string // the origin of the memory budget, for the log
	system      resources.Limits
	descriptors resources.Descriptors
	dirs        int64 // the number of log directories, which divide the storage shares evenly
}

func readBudget(c *config.Config) (budget, error) {
	b := budget{system: resources.SystemLimits(), dirs: int64(max(len(c.List("log.dirs")), 1))}
	b.memory, b.source = b.system.Budget()
	if configured := resources.Memory(c.Int64("node.memory.bytes")); configured >= 0 {
		if configured < resources.MinMemory {
			return b, fmt.Errorf("node.memory.bytes is %d: set at least %d, or -1 to derive it from the system", configured, resources.MinMemory)
		}
		b.memory = configured
		b.source = "node.memory.bytes"
	}
	limit, err := resources.DescriptorLimit()
	if err != nil {
		return b, err
	}
	if limit < resources.MinDescriptors {
		return b, fmt.Errorf("the open file limit is %d, but a node needs at least %d: raise it (ulimit -n, LimitNOFILE)", limit, resources.MinDescriptors)
	}
	b.descriptors = resources.DivideDescriptors(limit, int(b.dirs))
	b.deriveDefaults(c, 1)
	return b, nil
}

// deriveDefaults sets the defaults that depend on the node's resources and on the number of registered brokers.
func (b *budget) deriveDefaults(c *config.Config, brokers int) {
	c.SetDerivedDefault("max.incremental.fetch.session.cache.slots", b.memory.FetchSessions())
	c.SetDerivedDefault("num.replica.fetchers", resources.ReplicaFetchers(runtime.GOMAXPROCS(0), b.memory, brokers))
}

// runtimeLimit returns the memory limit for the Go runtime. It is the budget minus the memory that the runtime does not
// count, and at most GOMEMLIMIT.
func (b *budget) runtimeLimit(c *config.Config) int64 {
	if b.system.Runtime == 0 || b.system.Runtime > int64(b.memory) {
		return b.memory.RuntimeLimit() - b.ringBytes(c)
	}
	return min(b.system.Runtime, int64(b.memory)-b.ringBytes(c))
}

// ringBytes returns the maximum memory that the buffers of direct WAL writes use.
func (b *budget) ringBytes(c *config.Config) int64 {
	mode, share := walIO[c.String("log.wal.io")], b.memory.RecentData()
	if mode == log.WALDirect || mode == log.WALAuto && partition.FlushPolicy(c) == log.FlushAlways && share/b.dirs >= log.MinAutoRecentBytes {
		return share
	}
	return 0
}

// report logs the budget and the settings that conflict with it.
func (b *budget) report(log *slog.Logger, c *config.Config) {
	log.Info("resource budget", "memory_bytes", int64(b.memory), "memory_source", b.source, "open_files", b.descriptors.Limit,
		"max_connections", min(int(b.descriptors.Clients), b.memory.Connections()))
	if available := cmp.Or(b.system.Cgroup, b.system.Machine); available > 0 && int64(b.memory) > available {
		log.Warn("memory budget exceeds the available memory", "memory_bytes", int64(b.memory), "available_bytes", available)
	}
	if b.descriptors.Limit < resources.LowDescriptors {
		log.Warn("open file limit is low", "limit", b.descriptors.Limit, "fix", "raise it to 65536 (ulimit -n, LimitNOFILE)")
	}
	for _, key := range []string{"queued.max.request.bytes", "log.cleaner.dedupe.buffer.size"} {
		if c.Origin(key) != config.OriginDefault && c.Int64(key) > int64(b.memory)/4 {
			log.Warn("setting takes more than a quarter of the memory budget", "key", key, "memory_bytes", int64(b.memory))
		}
	}
}

// cleanerBytes returns the memory for the cleaner's key maps in one log directory. An explicit setting overrides the
// budget's share.
func (b *budget) cleanerBytes(c *config.Config) int64 {
	const key = "log.cleaner.dedupe.buffer.size"
	if c.Origin(key) != config.OriginDefault {
		return c.Int64(key)
	}
	return min(c.Int64(key), b.memory.Cleaner()/b.dirs)
}

// listenerCeiling returns the file descriptor ceiling of a Kafka listener. A dedicated inter-broker listener has a
// higher one, so that replication continues when clients have exhausted theirs.
func (s *settings) listenerCeiling(name string) resources.Ceiling {
	if name == s.interBroker && len(s.listeners) > 1 {
		return s.budget.descriptors.Admin
	}
	return s.budget.descriptors.Clients
}

// listenWithCeiling opens a listener that rejects connections above a file descriptor ceiling.
func (n *Node) listenWithCeiling(ceiling resources.Ceiling, name, address string) (net.Listener, error) {
	l, err := n.o.Env.Net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	return ceiling.Listener(l, func() { n.metrics.DescriptorsExhausted(name, resources.ErrReserved) }), nil
}
