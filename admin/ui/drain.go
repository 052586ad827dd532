package ui

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strconv"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

func offerDrain(v *visit, n *v1.NodeHealth) {
	p := v.add("Drain")
	p.addLine("faint", link{"Move the leaders off this broker before maintenance, or all its replicas before you decommission it.", ""})
	p.Form = &form{To: brokerPage(n.Id) + "/drain", Post: true, Button: "Drain…", Fields: []field{
		{Name: "move", Label: "Move", Kind: "choice", Choices: []string{"leaders", "replicas"}},
	}}
	if n.GetDrain() != "" {
		v.include(v.undrainForm(n.Id, n.GetDrain()))
	}
}

// remainingLeaders explains why a node that is drained of leaders still has some. It returns nil if they are about to move.
func remainingLeaders(v *visit, n *v1.NodeHealth) *part {
	if n.GetDrain() != "leaders" || n.Leaders == 0 {
		return nil
	}
	response, _ := invokeWithTimeout[*v1.DrainBrokerResponse](v, v1.BrokerServiceDrainBrokerProcedure, &v1.DrainBrokerRequest{Node: n.Id, ForRestart: true, DryRun: true})
	return immovableLeaders(response.GetLeads())
}

func immovableLeaders(partitions []string) *part {
	if len(partitions) == 0 {
		return nil
	}
	return &part{Banner: &banner{warn, plural(len(partitions), "leader") + " cannot move", "No other in-sync replica is on a node that is not drained: " +
		firstNames(partitions) + ". Add replicas, or these partitions may be offline while this node is stopped."}}
}

// drainBroker plans to move the leaders or replicas off a broker.
func drainBroker(v *visit) (*plan, error) {
	id, err := beginBroker(v)
	if err != nil {
		return nil, err
	}
	name, move := strconv.Itoa(int(id)), v.get("move")
	v.Parent = link{v.Title, brokerPage(id)}
	v.Title = "Drain broker " + name
	if move != "leaders" && move != "replicas" {
		return nil, invalid("move: %.40q must be leaders or replicas", move)
	}
	request := &v1.DrainBrokerRequest{Node: id, ForRestart: move == "leaders"}
	for _, pinned := range v.pinned["move"] {
		m := &v1.PartitionMove{}
		if err := json.Unmarshal([]byte(pinned), m); err != nil {
			return nil, invalid("malformed reassignment: %v", err)
		}
		request.Planned = append(request.Planned, m)
	}
	response, err := dryRun[*v1.DrainBrokerResponse](v, v1.BrokerServiceDrainBrokerProcedure, request)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(response.Moves, func(a, b *v1.PartitionMove) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	if request.ForRestart {
		v.add("").addLine("", link{"Leadership will move to other in-sync replicas. No data is copied. The broker stays drained, also across restarts, until you undrain it.", ""})
		v.include(immovableLeaders(response.Leads))
	} else {
		v.include(reassignmentPlan(response.Moves))
	}
	v.Command = command(append([]string{"cluster", "drain", name}, when(request.ForRestart, "--for-restart")...)...)
	v.Curl = v.shell.curlJSON("POST", "/v1/nodes/"+name+"/drain", request, "planned")
	p := &plan{
		button: "Drain " + move, pinned: url.Values{}, depends: dependencies{}, apply: v.calling(v1.BrokerServiceDrainBrokerProcedure, request), next: brokerPage(id),
		done: "Drain of the " + move + " of broker " + name + " started",
	}
	var topics []string
	for i, m := range response.Moves {
		topics = append(topics, m.Topic)
		p.depends.on("the broker's replicas", m.Topic, m.Partition, m.From)
		if i < maxNames { // the preview shows fewer
			pinned, _ := json.Marshal(&v1.PartitionMove{Topic: m.Topic, Partition: m.Partition, From: m.From, To: m.To})
			p.pinned.Add("move", string(pinned))
			p.depends.on("the target replicas", m.To)
		}
	}
	return p, v.dependOnTopics(p.depends, topics)
}

func reassignmentPlan(moves []*v1.PartitionMove) *part {
	p := &part{Table: &table{Head: head("Topic", "Partition#", "Current replicas", "Target replicas", "Size#"), Empty: "The broker has no replicas, and will receive none."}}
	var bytes int64
	for i, m := range moves {
		bytes += m.Bytes
		if i < pageSize {
			p.Table.Rows = append(p.Table.Rows, []cell{text(m.Topic), number(m.Partition), text(ids(m.From)), text(ids(m.To)), size(&m.Bytes)})
		}
	}
	p.Stats = []stat{{"Partitions to reassign", number(len(moves))}, {"Data to copy", size(&bytes)}}
	if len(moves) > pageSize {
		p.addLine("faint", link{fmt.Sprintf("Showing the first %d partitions.", pageSize), ""})
	}
	return p
}

func drainState(drain string) dependencies {
	return dependencies{}.on("what the broker is drained of", drain)
}

func (v *visit) undrainForm(id int32, drain string) *part {
	p := &part{Heading: "Return to service", Form: v.withTicket(&form{To: brokerPage(id) + "/undrain", Post: true, Button: "Undrain"}, drainState(drain))}
	p.addLine("faint", link{"The broker can receive leaders and replicas again. Replicas move back when you run streambus cluster balance.", ""})
	return p
}

// undrainBroker plans to return a broker to service.
func undrainBroker(v *visit) (*plan, error) {
	id, err := beginBroker(v)
	if err != nil {
		return nil, err
	}
	drain := "unknown"
	report, _ := getHealth(v) // if this fails, the user can confirm without it
	for _, n := range report.GetNodes() {
		if n.Id == id {
			drain = n.GetDrain()
		}
	}
	v.Summary = []stat{{"Drained of", orDash(drain)}}
	return &plan{
		editor: v.undrainForm(id, drain), depends: drainState(drain),
		apply: v.calling(v1.BrokerServiceUndrainBrokerProcedure, &v1.UndrainBrokerRequest{Node: id}), next: brokerPage(id), done: fmt.Sprintf("Broker %d undrained", id),
	}, nil
}
