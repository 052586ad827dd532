// Package production is the checklist behind `doctor --production`, the console and docs/production.md. It examines nothing itself: each node
// checks its own configuration (node/production.go), and node/internal/monitor combines the results with the metadata and the health report.
//
// checks.go has the table, and report.go the results. Nodes and commands of different releases exchange those as JSON, so fields may only
// be added, and the name of a check never changes.
package production

import "fmt"

// Names of the checks.
const (
	Replication    = "replication"
	MinISR         = "min_isr"
	Racks          = "racks"
	Voters         = "voters"
	UnsafeSettings = "unsafe_settings"
	FlushPolicy    = "flush_policy"
	Authentication = "authentication"
	MetricsAccess  = "metrics_access"
	Authorization  = "authorization"
	TLS            = "tls"
	ClusterSecret  = "cluster_secret"
	Memory         = "memory"
	OpenFiles      = "open_files"
	DiskHeadroom   = "disk_headroom"
	Backups        = "backups"
	FeatureLevels  = "feature_levels"
	Preview        = "preview_features"
)

// Thresholds of the checks. Those for resources follow docs/sizing.md.
const (
	// MinCopies is the number of replicas, racks and voters that leaves a majority after one failure.
	MinCopies      = 3
	MinMemoryBytes = 512 << 20
	MinOpenFiles   = 16384 // about 12,000 connections
	MinFreePercent = 20
)

// Check is an item of the checklist. In its texts, backticks enclose code.
type Check struct {
	Name        string `json:"name"`
	Title       string `json:"title"`
	Requirement string `json:"requirement"`
	Why         string `json:"why"`
	Fix         string `json:"fix"`
	Manual      string `json:"manual"` // relative to docs/
}

var checks = []Check{
	{
		Name: Replication, Title: "Replication", Manual: "operations.md#from-one-node-to-three",
		Requirement: "There are at least 3 brokers. Every topic has at least 3 replicas, and so will new and internal topics. " +
			"No replication factor setting exceeds the number of brokers.",
		Why: "With one replica, a lost disk loses records. With two, a restart either stops writes or leaves a single copy.",
		Fix: "Run 3 brokers, and remove the `*.replication.factor` properties from all nodes. " +
			"For existing topics, run `streambus topic alter TOPIC --replication-factor 3`.",
	},
	{
		Name: MinISR, Title: "Minimum ISR", Manual: "availability.md",
		Requirement: "`min.insync.replicas` is at least 2 by default and for every topic, and below the topic's replication factor.",
		Why:         "At 1, a write with `acks=all` may be on a single disk. At the replication factor, every restart stops such writes.",
		Fix: "With 3 replicas, the default is 2. Remove `min.insync.replicas=1` and `*.min.isr=1` from the nodes' properties. For a stored value, run " +
			"`streambus config set broker --default min.insync.replicas=2`, or `streambus topic alter TOPIC --config min.insync.replicas=2`.",
	},
	{
		Name: Racks, Title: "Racks", Manual: "operations.md#reassign-partitions",
		Requirement: "Every broker and voter has a rack, and the brokers span at least 3. " +
			"The loss of any one rack leaves each replicated partition its minimum ISR, and the quorum its majority.",
		Why: "Machines in one rack or zone fail together, and replica placement can avoid only the racks that it knows.",
		Fix: "Spread brokers and voters over 3 racks or zones, and set `broker.rack` on each. Then run `streambus cluster balance` to move existing replicas. " +
			"If a rack has half of the voters or more, first add a voter in another rack. Run `streambus cluster remove-voter NODE` only if 3 voters remain.",
	},
	{
		Name: Voters, Title: "Quorum voters", Manual: "operations.md#change-quorum-voters",
		Requirement: "The metadata quorum has at least 3 voters, and all are running and caught up.",
		Why:         "Without a majority of the voters, no leader can be elected and no topic can change. One or two voters tolerate no failure.",
		Fix:         "Run 3 or 5 nodes with the controller role, and start those that are down. `streambus cluster add-voter NODE` promotes a running node.",
	},
	{
		Name: UnsafeSettings, Title: "Unsafe settings", Manual: "configuration.md",
		Requirement: "No node has `unsafe.accept.corruption` or `unsafe.allow.empty.metadata`, and unclean leader election is off by default and for every topic.",
		Why:         "These settings are for a single recovery. If they stay, the next failure can lose acknowledged records without an operator's decision.",
		Fix:         "Remove the `unsafe.*` property, and restart the node. Remove `unclean.leader.election.enable` from the topic, the cluster's defaults and the nodes.",
	},
	{
		Name: FlushPolicy, Title: "Flush policy", Manual: "durability.md",
		Requirement: "Every node and topic has the flush policy `always` or `adaptive`.",
		Why:         "Under `interval` and `never`, as in Kafka, a power failure of all replicas loses acknowledged records, and can tear transactions.",
		Fix:         "Set `log.flush.policy=adaptive`, or remove it. Remove `flush.policy` from the topic.",
	},
	{
		Name: Authentication, Title: "Authentication", Manual: "security.md#client-authentication",
		Requirement: "Every Kafka and HTTP listener requires a credential, and none accepts unsigned OAUTHBEARER tokens.",
		Why:         "Any program that reaches an open listener can read, write and delete data, unless ACLs deny it.",
		Fix: "Give each Kafka listener the protocol `SASL_SSL`, or `SSL` with `ssl.client.auth=required`. The HTTP listeners then require a login too. " +
			"Remove an unsecured validator from `sasl.server.callback.handler.class`.",
	},
	{
		Name: MetricsAccess, Title: "Access to metrics", Manual: "monitoring.md",
		Requirement: "`/metrics` needs a login on every node whose API needs one.",
		Why:         "Metrics name all topics and groups, whatever the ACLs allow.",
		Fix:         "Give the scraper a user with DESCRIBE on the cluster, and remove `admin.metrics.authentication=none` from all nodes.",
	},
	{
		Name: Authorization, Title: "Authorization", Manual: "security.md#set-up-tls-scram-and-acls",
		Requirement: "Every node has an authorizer, and `User:ANONYMOUS` is not a super user.",
		Why:         "A node without one ignores ACLs, so each user that connects to it can read, write and delete all data.",
		Fix: "Add ACLs for your applications, and set `super.users` and " +
			"`authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer` on all nodes. Give anonymous clients ACLs instead of listing them in `super.users`.",
	},
	{
		Name: TLS, Title: "TLS", Manual: "security.md#set-up-tls-scram-and-acls",
		Requirement: "Every Kafka listener uses TLS, as does every HTTP listener that is not on a loopback address. " +
			"No certificate has expired, and a broker's certificates match its advertised hosts.",
		Why: "Without TLS, records, passwords and tokens can be read and changed on the network.",
		Fix: "Use the protocol `SASL_SSL` or `SSL`, with a valid certificate in `ssl.keystore.location`. " +
			"For an HTTP listener, set `listener.name.NAME.ssl.keystore.location`.",
	},
	{
		Name: ClusterSecret, Title: "Cluster secret", Manual: "security.md#inter-node-authentication",
		Requirement: "Every node requires the cluster secret, the nodes' SASL password or a certificate from other nodes.",
		Why:         "A program that can connect as a node can change all metadata, including users and ACLs.",
		Fix: "Set `cluster.secret.file` on all nodes to a file with the same secret (`openssl rand -hex 32`). " +
			"Do one rolling restart with `cluster.secret.optional=true`, and a second one without it.",
	},
	{
		Name: Memory, Title: "Memory", Manual: "sizing.md#memory",
		Requirement: fmt.Sprintf("Every node's memory budget is at least %d MiB, and fits in its container or machine.", MinMemoryBytes>>20),
		Why:         "A small budget throttles clients. With a budget above the available memory, the kernel kills the node under load.",
		Fix:         "Give the node more memory, or correct `node.memory.bytes` or `GOMEMLIMIT`.",
	},
	{
		Name: OpenFiles, Title: "Open file limit", Manual: "sizing.md#file-descriptors",
		Requirement: fmt.Sprintf("Every node may open at least %d files.", MinOpenFiles),
		Why:         "A node rejects connections near its limit, which is most likely when the clients of a failed node reconnect.",
		Fix:         "Raise `LimitNOFILE` in the systemd unit, `--ulimit nofile` of the container or `ulimit -Hn`, and restart the node.",
	},
	{
		Name: DiskHeadroom, Title: "Disk headroom", Manual: "sizing.md#disks",
		Requirement: fmt.Sprintf("Every log directory is online, has at least %d%% of its disk free, and is not close to `log.dirs.reserve.bytes`.", MinFreePercent),
		Why:         "A full disk rejects writes. Compaction and the replicas of a failed node need spare space.",
		Fix:         "Add space, lower retention or enable tiered storage. Replace a failed disk.",
	},
	{
		Name: Backups, Title: "Backups", Manual: "backup.md",
		Requirement: "Every node has backups enabled, there is a restore point since the last start of a broker, no round or restore point is late, " +
			"and the store has lost no object.",
		Why: "Replication does not protect against a deleted topic, a faulty application or the loss of the whole cluster.",
		Fix: "Set `backup.enable=true` and `remote.log.storage.url` on all nodes, with the same `backup.key.file` and the same store, outside the cluster. " +
			"If a round fails, the node's log has the cause.",
	},
	{
		Name: FeatureLevels, Title: "Feature levels", Manual: "operations.md#rolling-upgrade",
		Requirement: "All nodes run the same release, and every feature is at its highest supported level.",
		Why:         "Protections that need a newer feature level stay off until the upgrade is finished.",
		Fix:         "Upgrade the remaining nodes. Once you no longer need to roll back, run `streambus feature upgrade NAME`.",
	},
	{
		Name: Preview, Title: "Preview features", Manual: "maturity.md",
		Requirement: "No preview feature is in use: diskless topics, macOS.",
		Why:         "A preview feature has never run in its real setting.",
		Fix:         "Keep production data in topics without `diskless.enable`, and run the nodes on Linux.",
	},
}

// Names returns the names of all checks.
func Names() (names []string) {
	for _, c := range checks {
		names = append(names, c.Name)
	}
	return names
}

// Syncs reports whether a flush policy passes the check FlushPolicy.
func Syncs(policy string) bool { return policy != "interval" && policy != "never" }
