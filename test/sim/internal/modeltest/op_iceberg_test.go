package modeltest

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/extension/icebergstatus"
)

// table is the model of a topic's Iceberg table on one cluster.
type table struct {
	enabled   bool
	seen      map[string]bool // IDs of the records that the table has had, and so must keep
	optional  map[string]bool // IDs of the records that cleanup may have removed while it did not have to wait
	unheldTo  map[int32]int64 // by partition: such cleanup stayed below this offset
	abandoned []*topic        // the histories that failovers have rolled back
}

func (t *table) isEnabled() bool { return t != nil && t.enabled }

// setIceberg sets or disables iceberg.mode=key_value.
type setIceberg struct {
	Topic      int  `json:",omitempty"`
	Disable    bool `json:",omitempty"`
	IntervalMs int  `json:",omitempty"` // a long one leaves a backlog for cleanup to meet
	Verify     bool `json:",omitempty"` // the tables, before the change
}

const minCommitIntervalMs = 100

func (op *setIceberg) generate(g *generator) {
	*op = setIceberg{g.topic(), g.oneIn(3), pick(g, 0, 500), g.oneIn(2)}
}

func (op *setIceberg) apply(r *run) {
	if op.Verify {
		r.verifyTables()
	}
	t := r.topic(op.Topic)
	configs := map[string]string{"iceberg.mode": "key_value", "iceberg.commit.interval.ms": fmt.Sprint(max(op.IntervalMs, minCommitIntervalMs))}
	if op.Disable {
		configs["iceberg.mode"] = "disabled"
	}
	r.setConfigs(kmsg.ConfigResourceTypeTopic, t.name, configs)
	if r.tables[t.id] == nil {
		r.startTable(t)
	} else if !r.tables[t.id].enabled {
		r.allowPastCleanup(t)
	}
	r.tables[t.id].enabled = !op.Disable
}

func (r *run) startTable(t *topic) {
	r.tables[t.id] = &table{enabled: true, seen: map[string]bool{}, optional: map[string]bool{}, unheldTo: map[int32]int64{}}
	r.allowPastCleanup(t)
}

// allowPastCleanup ends a period in which retention and compaction did not have to wait for the topic's table.
func (r *run) allowPastCleanup(t *topic) {
	tab := r.tables[t.id]
	if tab == nil {
		return
	}
	for _, p := range t.partitions {
		_, end := r.awaitBounds(p)
		for i, rec := range p.records {
			overwritten := slices.ContainsFunc(p.records[i+1:], func(later *record) bool { return later.key == rec.key && later.outcome() == committed })
			if rec.expiresAt != never || rec.compactable && overwritten || p.mayBeCompacted(rec) {
				tab.optional[rec.id] = true
				tab.unheldTo[p.index] = max(tab.unheldTo[p.index], end)
			}
		}
	}
}

// icebergTopics returns the numbers of the topics whose mode is set.
func (r *run) icebergTopics() (numbers []int) {
	for n, t := range r.topics {
		if r.tables[t.id].isEnabled() {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers
}

// restartTables follows a change of the timeline, which gives each topic a new table.
func (r *run) restartTables(topics []int) {
	clear(r.tables)
	for _, n := range topics {
		r.startTable(r.topics[n])
	}
}

// promoteTables follows the promotion of a standby. Its tables have not held back the source, and it gets those that only the source had.
func (r *run) promoteTables(source *site) {
	for n, t := range r.topics {
		r.allowPastCleanup(t)
		if r.tables[t.id] == nil && source.tables[t.id].isEnabled() {
			r.await("links do not copy iceberg.mode", func() error { return r.checkModeUnset(t) })
			(&setIceberg{Topic: n}).apply(r)
		}
	}
}

func (r *run) checkModeUnset(t *topic) error {
	query := kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.name, ConfigNames: []string{"iceberg.mode"}}
	req := &kmsg.DescribeConfigsRequest{Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{query}}
	resp, err := send[*kmsg.DescribeConfigsResponse](r.client, anyBroker{}, req)
	if err != nil {
		return err
	}
	if len(resp.Resources[0].Configs) > 0 { // it is listed only if it is set
		return fmt.Errorf("%s has it", t.name)
	}
	return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}

// abandonTables saves a history that a failover is about to roll back.
func (r *run) abandonTables() {
	for _, t := range r.topics {
		if tab := r.tables[t.id]; tab != nil {
			tab.abandoned = append(tab.abandoned, t)
		}
	}
}

// resumeTables sets the mode again where it was disabled.
func (r *run) resumeTables() {
	for n, t := range r.topics {
		if r.tables[t.id] != nil {
			(&setIceberg{Topic: n}).apply(r)
		}
	}
}

// verifyTables waits until each enabled table has reached the last stable offsets, and compares it with the model.
func (r *run) verifyTables() {
	for _, n := range r.icebergTopics() {
		for _, p := range r.topics[n].partitions {
			r.verifyTable(r.tables[p.topic.id], p)
		}
	}
}

func (r *run) verifyTable(tab *table, p *partition) {
	if len(tab.abandoned) > 0 {
		r.writePlain(p, "+", nil) // a table follows a truncation only when the log reuses an offset
	}
	r.read(p, readCommitted, readOptions{}) // places the unacknowledged records
	stable := min(p.end, p.firstOpen(0))
	r.await("table reaches the end", func() error {
		v, err := r.readTable(p, stable)
		if err != nil {
			return fmt.Errorf("%v: %w", p, err)
		}
		if err = cmp.Or(tab.checkRows(p, v), tab.checkAbsent(p, v, stable), tab.checkGaps(p, v)); err != nil {
			err = fmt.Errorf("%v: %w; position %+v, gaps %+v", p, err, v.position, v.gaps)
		}
		if len(tab.abandoned) == 0 { // otherwise the position may still be that of an abandoned history
			r.must("table matches the model", err)
		}
		return err
	})
}

func (t *table) checkRows(p *partition, v tableView) error {
	copies := map[int64]int{}
	for _, row := range v.rows {
		if copies[row.offset] > v.countGaps(row.offset, icebergstatus.Truncated) {
			return fmt.Errorf("offset %d is repeated", row.offset)
		}
		copies[row.offset]++
		t.seen[row.id] = true
		err := p.observeRow(row)
		if err == nil {
			continue
		}
		// The gap begins above a record if only its commit marker was lost. An open transaction may keep the table from finding the gap.
		reported := p.firstOpen(0) != never || v.gapsDropped ||
			slices.ContainsFunc(v.gaps, func(g icebergstatus.Gap) bool { return g.Kind == icebergstatus.Truncated && row.offset < g.To })
		if !reported || !t.inAbandoned(p, func(old *partition) bool { return old.observeRow(row) == nil }) {
			return err
		}
	}
	return nil
}

func (p *partition) observeRow(row fetchedRecord) error {
	row.stamped = slices.ContainsFunc(p.records, func(rec *record) bool { return rec.id == row.id && rec.stamped })
	_, err := p.observe(row, readCommitted)
	return err
}

func (t *table) inAbandoned(p *partition, matches func(*partition) bool) bool {
	return slices.ContainsFunc(t.abandoned, func(old *topic) bool { return int(p.index) < len(old.partitions) && matches(old.partitions[p.index]) })
}

func (t *table) checkAbsent(p *partition, v tableView, stable int64) error {
	for _, rec := range p.records {
		switch offset := rec.offset(); {
		case slices.ContainsFunc(v.rows, func(row fetchedRecord) bool { return row.id == rec.id }):
		case t.seen[rec.id]:
			return fmt.Errorf("%v has left the table", rec)
		case !rec.placed() || rec.outcome() != committed || offset >= stable:
		case offset >= p.deletedTo && !t.optional[rec.id]:
			return fmt.Errorf("%v is missing", rec)
		case offset >= v.position.InitialEnd && !v.gapsDropped &&
			v.countGaps(offset, icebergstatus.Deleted, icebergstatus.Compacted, icebergstatus.Unverified) == 0:
			return fmt.Errorf("%v is missing, and no gap reports it", rec)
		}
	}
	return nil
}

func (t *table) checkGaps(p *partition, v tableView) error {
	for _, g := range v.gaps {
		deleted := func(p *partition) bool { return g.To <= p.deletedTo }
		switch unheld := g.To <= t.unheldTo[p.index]; {
		case g.Kind == icebergstatus.Deleted && (unheld || deleted(p) || t.inAbandoned(p, deleted)):
		case g.Kind == icebergstatus.Compacted && unheld && p.topic.hasRecord(func(rec *record) bool { return rec.compactable }):
		case g.Kind == icebergstatus.Truncated && len(t.abandoned) > 0:
		case g.Kind == icebergstatus.Unverified &&
			slices.ContainsFunc(v.gaps, func(other icebergstatus.Gap) bool { return other.Kind == icebergstatus.Truncated && other.From == g.To }):
		default:
			return fmt.Errorf("the %s gap from %d to %d has no cause", g.Kind, g.From, g.To)
		}
	}
	return nil
}
