package ui

import (
	"fmt"
	"slices"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/icebergrest"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/kafkaproto"
)

// topicIceberg shows the status of a topic's Iceberg table and how to query it, or else how to enable it.
func topicIceberg(v *visit) error {
	name := v.topic()
	if _, err := v.describeTopic(name); err != nil {
		return err
	}
	request := &v1.GetIcebergStatusRequest{Topics: []string{name}, Partitions: true}
	found, err := invoke[*v1.GetIcebergStatusResponse](v, v1.IcebergServiceGetIcebergStatusProcedure, request)
	if err != nil && rpc.DetailOf(rpc.Error(err)).Name == kafkaproto.ErrResourceNotFound.Name {
		v.add("").Notice = &notice{
			Title: "No Iceberg table",
			Text: "Brokers can copy this topic to an Apache Iceberg table for SQL queries. Set `iceberg.warehouse.url` on every broker. " +
				"Then set the topic's `iceberg.mode` to `key_value` for bytes, or to `columns` for typed columns.",
			Code: v.shell.withBootstrap(command("topic", "alter", positional(name), "--config", "iceberg.mode=key_value")),
		}
		return nil
	}
	if err != nil {
		return err
	}
	v.Command = command("iceberg", "status", positional(name), "--partitions")
	v.Curl = v.shell.curl("/v1/iceberg", "topics", name, "partitions", "true")
	t := found.Topics[0]
	v.include(icebergSummary(t), icebergGaps(t))
	if t.Table != nil {
		v.include(icebergQuery(t, v.shell, v.IcebergCatalog))
	}
	progress := &table{Head: head("Partition#", "Next offset#", "Lag#", "Error"), Empty: "No progress has been reported."}
	for _, p := range currentPage(v, progress, t.Partitions) {
		offset := optional(nil)
		if p.Offset >= 0 {
			offset = number(p.Offset)
		}
		progress.addRow(number(p.Partition), offset, number(p.Lag), text(p.GetError()))
	}
	v.add("Partitions").Table = progress
	v.refreshAll()
	return nil
}

func icebergSummary(t *v1.IcebergTopic) *part {
	p := &part{Stats: []stat{{"State", stateBadge(t.State)}, {"Mode", text(t.Mode)}}}
	if t.Error != nil {
		p.addLine("bad", link{Text: t.GetError()})
	}
	if t.MaintenanceError != nil {
		p.addLine("bad", link{Text: "Table maintenance failed: " + t.GetMaintenanceError()})
	}
	if r := t.RecentDeadLetters; r != nil {
		p.addLine("bad", link{Text: fmt.Sprintf("%d%% of the latest records are dead letters. Most frequent reason: %s. Remedy: %s.", r.Percent, r.Reason, r.Remedy)})
	}
	if t.Table == nil {
		return p // the counts are unknown, not zero
	}
	p.Stats = append(p.Stats, stat{"Rows", number(t.Records)}, stat{"Dead letters", number(t.DeadLetters)}, stat{"Lag", number(t.Lag)}, stat{"Size", size(&t.Bytes)})
	p.Table = &table{Head: head("Table", "Dead-letter table", "Last commit", "Commit interval#", "Committer#", "Data files#")}
	p.Table.addRow(text(t.GetTable()), orDash(t.GetDeadLetterTable()), timestamp(t.LastCommit), numeric(formatMillis(t.CommitIntervalMs)),
		node(t.Committer), number(t.Files))
	return p
}

func icebergGaps(t *v1.IcebergTopic) *part {
	if len(t.Gaps) == 0 {
		return nil
	}
	p := &part{Heading: "Latest gaps", Table: &table{Head: head("Detected", "Kind", "Partition#", "First offset#", "Last offset#")}}
	p.addLine("faint", link{Text: "The table differs from the topic in these ranges. Offsets deleted before they reached the table: " + grouped(t.MissingOffsets) + "."})
	for _, g := range slices.Backward(t.Gaps) {
		p.Table.addRow(timestamp(g.At), badge(warn, capitalized(g.Kind)), number(g.Partition), number(g.From), number(g.To-1))
	}
	return p
}

func icebergQuery(t *v1.IcebergTopic, s shell, builtInCatalog bool) *part {
	p := &part{Heading: "Query"}
	p.addLine("faint", link{Text: "Clients need their own read access to " + t.GetLocation()})
	if !builtInCatalog {
		p.addLine("", link{Text: "Load " + t.GetTable() + " from the catalog at iceberg.catalog.url or, if that is not set, from /iceberg on a broker's admin listener."})
		return p
	}
	auth := ""
	if s.user != "" {
		auth = fmt.Sprintf(",\n    "+`auth={"type": "basic", "basic": {"username": %q, "password": "PASSWORD"}}`, s.user)
	}
	p.Code = fmt.Sprintf(`from pyiceberg.catalog import load_catalog

catalog = load_catalog("streambus", uri=%q%s)
print(catalog.load_table((%s)).scan(limit=10).to_arrow())`, s.url+icebergrest.Prefix, auth, pythonIdentifier(t.GetTable(), t.Topic))
	return p
}

// pythonIdentifier returns the quoted parts of namespace.name. The name has dots only if it is the topic's.
func pythonIdentifier(table, topic string) string {
	parts := strings.Split(table, ".")
	if namespace, ok := strings.CutSuffix(table, "."+topic); ok {
		parts = append(strings.Split(namespace, "."), topic)
	}
	return `"` + strings.Join(parts, `", "`) + `"`
}
