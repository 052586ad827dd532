package ui

import (
	"fmt"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// listeners shows the result of checking the advertised listeners: first the problems and their remedies, then every listener.
func listeners(v *visit) error {
	v.diagnostics("Listeners")
	v.Curl = v.shell.curl("/v1/listeners:check")
	found, err := invoke[*v1.CheckListenersResponse](v, v1.ClusterServiceCheckListenersProcedure, &v1.CheckListenersRequest{})
	if err != nil {
		return err
	}
	state, list := v.add(""), v.add("")
	list.Table = &table{Head: head("Broker#", "Listener", "Protocol", "Address", "Resolves to", "State"), Empty: "No active brokers."}
	var addresses []string
	for _, l := range found.Listeners {
		addresses = append(addresses, l.Address)
		worst, all := badge(good, "Healthy"), []string{}
		for _, f := range l.Findings {
			all = append(all, f.What)
			if f.Severity == "ok" {
				continue
			}
			if worst.Badge != bad {
				worst = stateBadge(f.Severity)
			}
			state.addLine("bad", link{fmt.Sprintf("Broker %d, %s at %s: %s.", l.Broker, l.Name, l.Address, f.What), ""})
			state.addLine("", link{fmt.Sprintf("Explanation: %s. Next step: %s.", f.GetWhy(), f.GetDo()), ""})
		}
		worst.Detail = strings.Join(all, "\n")
		list.Table.Rows = append(list.Table.Rows, []cell{
			node(l.Broker), text(l.Name), text(l.Protocol), text(l.Address), text(strings.Join(l.ResolvesTo, ", ")), worst,
		})
	}
	if len(state.Lines) == 0 && len(addresses) > 0 {
		state.Banner = &banner{good, "Healthy", "Every broker is reachable at its advertised listeners."}
	}
	state.addLine("faint", link{fmt.Sprintf("Checked from node %d. To test a client's network, run the command below on its host.", found.Node), ""})
	if len(addresses) > 0 {
		v.Command = command("doctor", "-b", strings.Join(addresses, ","))
	}
	return nil
}
