package node

import (
	"cmp"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/quorum"
	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/minisr"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
)

// settings are the validated values that a node reads from its configuration at startup.
type settings struct {
	nodeID             int32
	dirs               []string // log.dirs
	cordoned           []string // the static value of cordoned.log.dirs
	listeners          []config.Listener
	interBroker        string // the name of the inter-broker listener
	cluster            config.Listener
	admin              string // empty if there is no admin listener
	restProxy          string // empty if the REST proxy is off
	schemaRegistry     string // empty if the schema registry is off
	rack               *string
	heartbeatInterval  time.Duration
	budget             budget
	defaults           controller.Defaults
	voters             []quorum.Voter
	join               []string // cluster listeners of members to join
	servers            []string // controller.quorum.bootstrap.servers: nodes that may bootstrap a cluster together
	ownServer          string   // this node's entry of servers; empty if its listeners match none
	clusterID          string   // the configured cluster.id; empty accepts any
	metadataDir        string   // metadata.log.dir; may be empty
	broker             bool     // the node hosts partitions
	controller         bool     // the node is a voter, unless the quorum is full
	fastFencing        bool
	allowEmptyMetadata bool // unsafe.allow.empty.metadata
}

func readSettings(c *config.Config) (settings, error) {
	s := settings{
		nodeID:             int32(c.Int("node.id")),
		admin:              c.String("admin.listener"),
		restProxy:          c.String("rest.listener"),
		schemaRegistry:     c.String("schema.registry.listener"),
		heartbeatInterval:  heartbeatInterval(c),
		fastFencing:        c.Bool("broker.fast.fencing.enable"),
		allowEmptyMetadata: c.Bool("unsafe.allow.empty.metadata"),
		defaults: controller.Defaults{
			NumPartitions:        int32(c.Int("num.partitions")),
			MinInSyncReplicas:    minISRProperty(c, minisr.Key),
			UncleanElection:      c.Bool("unclean.leader.election.enable"),
			TrustCrashedReplicas: c.Bool(controller.TrustCrashedReplicas),
			ReturnWait:           c.Duration("leader.election.return.wait.ms"),
			SessionTimeout:       c.Duration("broker.session.timeout.ms"),
			InternalReplicas:     internalReplicas(c),
			TopicPolicy:          c.TopicPolicy(),
			InternalMinISR:       internalMinISR(c),

			TokenCheckInterval: c.Duration("delegation.token.expiry.check.interval.ms"),
		},
	}
	if c.Origin("default.replication.factor") != config.OriginDefault {
		s.defaults.ReplicationFactor = max(1, int16(c.Int("default.replication.factor")))
	}
	if c.Bool("auto.leader.rebalance.enable") {
		s.defaults.RebalanceInterval = c.Duration("leader.imbalance.check.interval.seconds")
	}
	if c.IsSet("broker.rack") {
		rack := c.String("broker.rack")
		s.rack = &rack
	}
	s.dirs, s.cordoned = c.List("log.dirs"), c.List("cordoned.log.dirs")
	s.clusterID, s.metadataDir = c.String("cluster.id"), c.String("metadata.log.dir")
	err := checkOffsetsCodec(c)
	if err != nil {
		return s, err
	}
	if s.budget, err = readBudget(c); err != nil {
		return s, err
	}
	if err = s.readMembership(c); err != nil {
		return s, err
	}
	if s.listeners, err = c.Listeners(); err != nil {
		return s, err
	}
	if s.interBroker, err = c.InterBrokerListener(); err != nil {
		return s, err
	}
	s.cluster, err = c.ClusterListener()
	return s, err
}

// probedListener returns the name of the brokers' inter-broker listener. A dedicated controller has no such listener of its own.
func probedListener(c *config.Config, own string) string {
	return cmp.Or(own, c.String("inter.broker.listener.name"), c.String("security.inter.broker.protocol"))
}

// heartbeatInterval returns broker.heartbeat.interval.ms, or a third of the session timeout if that is shorter.
func heartbeatInterval(c *config.Config) time.Duration {
	return min(c.Duration("broker.heartbeat.interval.ms"), max(c.Duration("broker.session.timeout.ms")/3, time.Millisecond))
}

// quorumTimeouts reads controller.quorum.*.timeout.ms. It applies a minimum, because Kafka accepts values down to 0,
// with which Raft cannot work.
func quorumTimeouts(c *config.Config) quorum.Timeouts {
	const minTimeout = 50 * time.Millisecond
	return quorum.Timeouts{
		Fetch:    max(c.Duration("controller.quorum.fetch.timeout.ms"), minTimeout),
		Election: c.Duration("controller.quorum.election.timeout.ms"),
		Request:  max(c.Duration("controller.quorum.request.timeout.ms"), minTimeout),
	}
}

// checkOffsetsCodec rejects an unknown compression codec, as Kafka does at startup.
func checkOffsetsCodec(c *config.Config) error {
	if codec := c.Int64("offsets.topic.compression.codec"); codec < 0 || codec > int64(kafkaproto.CodecZstd) {
		return fmt.Errorf("offsets.topic.compression.codec is %d, but must be 0 (none), 1 (gzip), 2 (snappy), 3 (lz4) or 4 (zstd)", codec)
	}
	return nil
}

// readMembership sets the node's roles and the fields by which it finds the other nodes. If controller.quorum.voters
// names this node, it is an initial voter. Otherwise it joins through the listed voters and join addresses.
func (s *settings) readMembership(c *config.Config) error {
	named, err := c.Voters()
	if err != nil {
		return err
	}
	if s.join, err = c.Join(); err != nil {
		return err
	}
	if len(named) == 0 {
		s.setBootstrapServers(c.List("controller.quorum.bootstrap.servers"))
	}
	if slices.ContainsFunc(named, func(v config.Voter) bool { return v.ID == s.nodeID }) {
		s.join = nil
		for _, v := range named {
			s.voters = append(s.voters, quorum.Voter{NodeID: v.ID, Address: v.Addr})
		}
	}
	for _, v := range named {
		if s.voters == nil && !slices.Contains(s.join, v.Addr) {
			s.join = append(s.join, v.Addr)
		}
	}
	roles := c.List("process.roles")
	s.broker, s.controller = slices.Contains(roles, "broker"), slices.Contains(roles, "controller")
	switch {
	case !s.controller && len(s.voters) > 0:
		return errors.New("process.roles is broker only, but controller.quorum.voters lists this node")
	case !s.controller && len(s.join) == 0:
		return errors.New("process.roles is broker only: controller.quorum.bootstrap.servers (--join) must list the controllers")
	}
	return nil
}

// setBootstrapServers sets servers, the nodes that may bootstrap a cluster together, and ownServer. If the list names
// only one node and there is no node to join, servers stays empty, and this node bootstraps a cluster alone.
func (s *settings) setBootstrapServers(list []string) {
	for _, server := range list {
		if !slices.Contains(s.servers, server) {
			s.servers = append(s.servers, server)
		}
	}
	if len(s.servers) == 1 && len(s.join) == 0 {
		s.servers = nil
	}
	for _, server := range s.servers {
		if s.ownServer == "" && !slices.Contains(s.join, server) {
			s.ownServer = server
		}
	}
}

var walIO = map[string]log.WALIO{"auto": log.WALAuto, "direct": log.WALDirect, "buffered": log.WALBuffered}

// engineOptions maps the configuration to the storage engine's options.
func engineOptions(c *config.Config, b *budget, e env.Env, d *log.Directory) log.Options {
	o := log.Options{
		Directory:          d,
		Env:                e,
		MaxReadFiles:       b.descriptors.ReadFiles,
		IndexOpenFiles:     b.descriptors.IndexFiles,
		IndexCacheBytes:    b.memory.IndexCache(b.dirs),
		CopyBufferBytes:    b.memory.CopyBuffer(b.dirs),
		CopyJobs:           b.memory.CopyJobs(runtime.GOMAXPROCS(0), b.dirs),
		PageCacheBytes:     b.system.PageCache(b.memory) / b.dirs,
		FreePageCache:      func() int64 { return b.system.FreePageCache() / b.dirs },
		FlushPolicy:        partition.FlushPolicy(c),
		FileBytes:          c.Int64("log.wal.file.bytes"),
		CPUBusy:            new(env.CPULoad).Busy,
		WALIO:              walIO[c.String("log.wal.io")],
		RecentBytes:        b.memory.RecentData() / b.dirs,
		RecycleBytes:       c.Int64("log.wal.recycle.bytes"),
		UnsealedMaxBytes:   max(c.Int64("log.unsealed.max.bytes"), 0),
		ProducerExpiration: c.Duration("producer.id.expiration.ms"),
		RetentionInterval:  c.Duration("log.retention.check.interval.ms"),
		DeletionDeadline:   c.Duration("log.deletion.deadline.ms"),
		QuarantineTime:     c.Duration("log.quarantine.ms"),
		AcceptCorruption:   c.Bool("unsafe.accept.corruption"),
	}
	if o.UnsealedMaxBytes == 0 && o.FlushPolicy == log.FlushAlways {
		o.UnsealedMaxBytes = b.memory.UnsealedBytes(runtime.GOMAXPROCS(0), b.dirs, log.DefaultUnsealedAlways)
	}
	if d := c.Duration("log.deletion.expiry.delay.ms"); d > 0 {
		o.ExpiryDelay = d
	} else if d == 0 {
		o.ExpiryDelay = -1
	}
	if o.RecycleBytes == 0 {
		o.RecycleBytes = -1
	}
	o.ReserveBytes = reserveBytes(c)
	o.FlushInterval = partition.FlushInterval(c)
	o.MaintenanceInterval = maintenanceInterval(c)
	return o
}

// reserveBytes converts log.dirs.reserve.bytes to the form in which 0 selects the default, and -1 means none.
func reserveBytes(c *config.Config) int64 {
	bytes := c.Int64("log.dirs.reserve.bytes")
	if bytes == 0 {
		return -1
	}
	return max(bytes, 0)
}

// maintenanceInterval returns how often the engine checks whether retention or compaction is due: every second, or as
// often as their configured intervals require, down to 100 ms.
func maintenanceInterval(c *config.Config) time.Duration {
	shortest := min(c.Duration("log.retention.check.interval.ms"), c.Duration("log.cleaner.backoff.ms"), time.Second)
	return max(shortest, 100*time.Millisecond)
}

// cleanerSettings returns the engine's compaction settings from log.cleaner.*. A rate of 0 means no limit.
func cleanerSettings(c *config.Config, b *budget) (interval time.Duration, mapBytes, bytesPerSecond int64) {
	if rate := c.Float("log.cleaner.io.max.bytes.per.second"); rate < 1<<62 {
		bytesPerSecond = max(int64(rate), 1)
	}
	return max(c.Duration("log.cleaner.backoff.ms"), time.Millisecond), b.cleanerBytes(c), bytesPerSecond
}

func minISRProperty(c *config.Config, key string) minisr.Setting {
	if c.Origin(key) == config.OriginDefault {
		return minisr.Unset
	}
	return minisr.Setting(c.Int(key))
}

func internalMinISR(c *config.Config) map[string]minisr.Setting {
	settings := map[string]minisr.Setting{}
	for topic, key := range controller.InternalMinISRKeys {
		settings[topic] = minISRProperty(c, key)
	}
	return settings
}

// internalReplicas returns the replication factors that the internal topics grow to as brokers join. It omits topics
// whose factor is configured explicitly.
func internalReplicas(c *config.Config) map[string]int16 {
	targets := map[string]int16{}
	for topic, key := range map[string]string{
		kafkaproto.OffsetsTopic: "offsets.topic.replication.factor", kafkaproto.TransactionsTopic: "transaction.state.log.replication.factor",
		kafkaproto.ShareGroupsTopic: "share.coordinator.state.topic.replication.factor", topicconfig.Topic: "offsets.topic.replication.factor",
	} {
		if c.Origin(key) == config.OriginDefault {
			targets[topic] = controller.MaxDefaultReplicas
		}
	}
	return targets
}
