package ui

import (
	"fmt"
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
		p = v.add("Return to service")
		p.addLine("faint", link{"The broker can receive leaders and replicas again. Replicas move back when you run streambus cluster balance.", ""})
		p.Form = &form{To: brokerPage(n.Id) + "/undrain", Post: true, Button: "Undrain"}
	}
}

// drainBroker previews a drain, and starts it once it is confirmed.
func drainBroker(v *visit) error {
	id, err := beginBroker(v)
	if err != nil {
		return err
	}
	name, move := strconv.Itoa(int(id)), v.get("move")
	v.Parent = link{v.Title, brokerPage(id)}
	v.Title = "Drain broker " + name
	if move != "leaders" && move != "replicas" {
		return invalid("move: %.40q must be leaders or replicas", move)
	}
	request := &v1.DrainBrokerRequest{Node: id, ForRestart: move == "leaders", DryRun: !v.confirmed()}
	response, err := invoke[*v1.DrainBrokerResponse](v, v1.BrokerServiceDrainBrokerProcedure, request)
	if err != nil {
		return err
	}
	if v.confirmed() {
		v.redirectTo = brokerPage(id)
		return nil
	}
	if request.ForRestart {
		v.add("").addLine("", link{"Leadership will move to other in-sync replicas. No data is copied. The broker stays drained, also across restarts, until you undrain it.", ""})
	} else {
		v.include(reassignmentPlan(response.Moves))
	}
	v.confirm(v.add(""), "Drain "+move)
	v.Command = command(append([]string{"cluster", "drain", name}, when(request.ForRestart, "--for-restart")...)...)
	v.Curl = v.shell.curlJSON("POST", "/v1/nodes/"+name+"/drain", request, "dryRun")
	return nil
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

func undrainBroker(v *visit) error {
	id, err := beginBroker(v)
	if err != nil {
		return err
	}
	v.redirectTo = brokerPage(id)
	_, err = invoke[*v1.UndrainBrokerResponse](v, v1.BrokerServiceUndrainBrokerProcedure, &v1.UndrainBrokerRequest{Node: id})
	return err
}
