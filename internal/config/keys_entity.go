package config

// groupConfigKeys are the properties of one group (KIP-848, KIP-932, KIP-1071). Where a synonym is named, the broker's
// property of that name is the default.
var groupConfigKeys = []Key{
	{Name: "consumer.assignment.interval.ms", Type: Int, Default: "1000", Valid: atLeast(0)},
	{Name: "consumer.assignor.offload.enable", Type: Boolean, Default: "true"},
	{Name: "consumer.heartbeat.interval.ms", Type: Int, Default: "5000", Valid: atLeast(1)},
	{Name: "consumer.session.timeout.ms", Type: Int, Default: "45000", Valid: atLeast(1)},
	{Name: "errors.deadletterqueue.copy.record.enable", Type: Boolean, Default: "false",
		Doc: "Whether dead-letter records include the original key and value."},
	{Name: "errors.deadletterqueue.topic.name", Type: String,
		Doc: "Dead-letter queue topic for records that this share group could not process. Empty: none."},
	{Name: lagObjectiveKey, Type: Long, Default: "900000", Valid: atLeast(-1), Meaning: Own, Synonyms: []string{"group." + lagObjectiveKey},
		Doc: "How long a record may wait for the group before its diagnosis warns. If it is set, it also applies without members or commits. -1: disabled."},
	{Name: "share.assignment.interval.ms", Type: Int, Default: "1000", Valid: atLeast(0)},
	{Name: "share.assignor.offload.enable", Type: Boolean, Default: "true"},
	{Name: "share.auto.offset.reset", Type: String, Default: "latest", Valid: offsetReset{},
		Doc: "Initial position of a share group: latest, earliest, or by_duration: followed by an ISO 8601 duration."},
	{Name: "share.delivery.count.limit", Type: Int, Default: "5", Valid: atLeast(2)},
	{Name: "share.heartbeat.interval.ms", Type: Int, Default: "5000", Valid: atLeast(1)},
	{Name: "share.isolation.level", Type: String, Default: "read_uncommitted", Valid: oneOf{"read_committed", "read_uncommitted"},
		Doc: "Whether a share group receives records of uncommitted transactions."},
	{Name: OrderingKey, Type: String, Default: "none", Valid: oneOf{"none", "key"}, Meaning: Own,
		Doc: "With key, a share group receives a record only after the earlier records with its key in that partition are finished."},
	{Name: "share.partition.max.record.locks", Type: Int, Default: "2000", Valid: atLeast(100)},
	{Name: "share.record.lock.duration.ms", Type: Int, Default: "30000", Valid: atLeast(1000)},
	{Name: "share.redelivery.backoff.max.ms", Type: Int, Default: "900000", Valid: atLeast(1), Meaning: Own,
		Doc: "Longest delay before a redelivery. If it is not set, it is at least share.redelivery.backoff.ms."},
	{Name: "share.redelivery.backoff.ms", Type: Int, Default: "0", Valid: atLeast(0), Meaning: Own,
		Doc: "Delay before a released or expired record is delivered again. It doubles with each delivery."},
	{Name: "share.renew.acknowledge.enable", Type: Boolean, Default: "true",
		Doc: "Whether members of a share group may renew their locks on records."},
	{Name: "share.session.timeout.ms", Type: Int, Default: "45000", Valid: atLeast(1)},
	{Name: "streams.acceptable.recovery.lag", Type: Long, Default: "10000", Valid: atLeast(0)},
	{Name: "streams.assignment.interval.ms", Type: Int, Default: "1000", Valid: atLeast(0)},
	{Name: "streams.assignor.name", Type: String, NoDefault: true,
		Doc: "Assignor of this streams group. The only one is sticky; others are rejected."},
	{Name: "streams.assignor.offload.enable", Type: Boolean, Default: "true"},
	{Name: "streams.heartbeat.interval.ms", Type: Int, Default: "5000", Valid: atLeast(1)},
	{Name: "streams.initial.rebalance.delay.ms", Type: Int, Default: "3000", Valid: atLeast(0)},
	{Name: "streams.num.standby.replicas", Type: Int, Default: "0", Valid: atLeast(0)},
	{Name: "streams.num.warmup.replicas", Type: Int, Default: "2", Valid: atLeast(0)},
	{Name: "streams.rack.aware.assignment.tags", Type: List, Valid: someOf{empty: true}},
	{Name: "streams.session.timeout.ms", Type: Int, Default: "45000", Valid: atLeast(1)},
	{Name: "streams.task.offset.interval.ms", Type: Int, Default: "60000", Valid: atLeast(1)},
}

// groupBounds are the broker's properties that bound those of groups, in the order in which Kafka checks them.
var groupBounds = []struct{ name, least, most string }{
	{"consumer.heartbeat.interval.ms", "group.consumer.min.heartbeat.interval.ms", "group.consumer.max.heartbeat.interval.ms"},
	{"consumer.session.timeout.ms", "group.consumer.min.session.timeout.ms", "group.consumer.max.session.timeout.ms"},
	{"consumer.assignment.interval.ms", "group.consumer.min.assignment.interval.ms", "group.consumer.max.assignment.interval.ms"},
	{"share.heartbeat.interval.ms", "group.share.min.heartbeat.interval.ms", "group.share.max.heartbeat.interval.ms"},
	{"share.session.timeout.ms", "group.share.min.session.timeout.ms", "group.share.max.session.timeout.ms"},
	{"share.record.lock.duration.ms", "group.share.min.record.lock.duration.ms", "group.share.max.record.lock.duration.ms"},
	{"share.delivery.count.limit", "group.share.min.delivery.count.limit", "group.share.max.delivery.count.limit"},
	{"share.partition.max.record.locks", "group.share.min.partition.max.record.locks", "group.share.max.partition.max.record.locks"},
	{"share.assignment.interval.ms", "group.share.min.assignment.interval.ms", "group.share.max.assignment.interval.ms"},
	{"streams.heartbeat.interval.ms", "group.streams.min.heartbeat.interval.ms", "group.streams.max.heartbeat.interval.ms"},
	{"streams.session.timeout.ms", "group.streams.min.session.timeout.ms", "group.streams.max.session.timeout.ms"},
	{"streams.assignment.interval.ms", "group.streams.min.assignment.interval.ms", "group.streams.max.assignment.interval.ms"},
	{"streams.num.standby.replicas", "", "group.streams.max.standby.replicas"},
	{"streams.num.warmup.replicas", "", "group.streams.max.warmup.replicas"},
	{"streams.task.offset.interval.ms", "group.streams.min.task.offset.interval.ms", ""},
}

// clientMetricsKeys are the properties of a subscription to the metrics of clients (KIP-714).
var clientMetricsKeys = []Key{
	{Name: "interval.ms", Type: Int, Default: "300000", Doc: "How often clients push the metrics."},
	{Name: "match", Type: List, Valid: someOf{empty: true}, Doc: "Client selectors as name=pattern pairs, all of which must match."},
	{Name: "metrics", Type: List, Valid: someOf{empty: true}, Doc: "Metric name prefixes; * matches all."},
}

// entityTable finishes the rows of groups or of client metrics.
func entityTable(rows []Key, scope Scope) []Key {
	for i := range rows {
		k := &rows[i]
		if k.Meaning == Own {
			continue
		}
		if k.Meaning = Served; scope != GroupScope {
			continue
		}
		if of, ok := lookupIn(table, "group."+k.Name); ok {
			k.Synonyms, k.Doc, k.Meaning = []string{of.Name}, of.Doc, of.Meaning
		}
		if k.Name == "streams.assignor.name" {
			k.Synonyms = []string{"group.streams.assignors"} // its first element
			k.Meaning = Accepted
		}
	}
	return finish(rows, scope)
}

func lookupIn(rows []Key, name string) (*Key, bool) {
	for i := range rows {
		if rows[i].Name == name {
			return &rows[i], true
		}
	}
	return nil, false
}
