package ui

import (
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/migration/link/wire"
)

// clusterLinks shows the state and lag of the links to other clusters.
func clusterLinks(v *visit) error {
	v.Title = "Cluster links"
	v.Command, v.Curl = command("link", "describe"), v.shell.curl("/v1/links")
	found, err := invoke[*v1.ListLinksResponse](v, v1.HealthServiceListLinksProcedure, &v1.ListLinksRequest{})
	if err != nil {
		return err
	}
	defer v.refreshAll()
	if len(found.Links) == 0 {
		v.add("").Notice = &notice{
			Title: "No cluster links",
			Text:  "A link replicates topics and group offsets from a Kafka or StreamBus cluster into this one, for migration, disaster recovery or sharing topics.",
			Code:  "streambus link create NAME --from HOST:9092 --mode readable",
		}
		return nil
	}
	t := &table{Class: "dense", Head: head("Name", "Status", "State", "Mode", "Source", "Partitions#", "Stalled#", "Lag#", "Time lag#")}
	v.add("").Table = t
	problems := &table{Head: head("Link", "Problem")}
	remaining := &table{Head: head("Link", "Status", "Detail")}
	for _, l := range found.Links {
		status := badge(good, "Healthy")
		phase := wire.ReturnPhase(l.ReturnPhase)
		switch {
		case l.StalledPartitions > 0 || len(l.Problems) > 0:
			status = badge(bad, "Failing")
		case phase == wire.ReturnComplete:
			status = badge(good, "Returned")
		case l.FirstCopy:
			status = badge(good, "First copy")
		case l.LagSeconds > health.MaxLinkLag.Seconds():
			status = badge(warn, "Lagging")
		}
		state := l.State
		if phase == wire.ReturnCopying { // so the lag is that of the source
			state += ", copying back"
		} else if phase != wire.ReturnIdle {
			state += ", rejecting writes"
		}
		t.addRow(text(l.Name), status, text(state), text(l.Mode), text(strings.Join(l.Source, ", ")),
			number(l.Partitions), number(l.StalledPartitions), number(l.LagRecords), numeric(formatSeconds(l.LagSeconds)))
		for _, problem := range l.Problems {
			problems.addRow(text(l.Name), text(problem))
		}
		for _, step := range l.BeforeSwitch {
			remaining.addRow(text(l.Name), badge(warn, "To do"), text(step))
		}
		if l.State == "following" && l.Mode != "readable" && len(l.BeforeSwitch) == 0 {
			remaining.addRow(text(l.Name), badge(good, "Ready"), text("Nothing remains"))
		}
		for _, note := range l.SwitchNotes {
			remaining.addRow(text(l.Name), text("Note"), text(note))
		}
	}
	if len(problems.Rows) > 0 {
		v.add("Problems").Table = problems
	}
	if len(remaining.Rows) > 0 {
		v.add("Before a switch").Table = remaining
	}
	return nil
}
