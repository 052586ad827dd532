package telemetry

import "github.com/streambus/streambus/shard"

// Deprecated: Use [Metrics.GroupEvents].
func (m *Metrics) ShardEvents() shard.Events { return m.GroupEvents() }
