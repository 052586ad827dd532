package ui

import (
	"fmt"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// listeners shows what clients find at the addresses that the brokers advertise: first what is wrong and what to do about it, then each of them.
func listeners(v *visit) error {
	v.diagnostics("Listeners")
	v.Curl = v.curl("/v1/listeners:check")
	found, err := ask[*v1.CheckListenersResponse](v, v1.ClusterServiceCheckListenersProcedure, &v1.CheckListenersRequest{})
	if err != nil {
		return err
	}
	state, list := v.add(""), v.add("")
	list.Table = &table{Head: head("Broker#", "Listener", "Protocol", "Address", "Resolves to", "State"), Empty: "No broker is active."}
	var addresses []string
	for _, l := range found.Listeners {
		addresses = append(addresses, l.Address)
		worst, all := cell{Text: "well"}, []string{}
		for _, f := range l.Findings {
			all = append(all, f.What)
			if f.Severity == "ok" {
				continue
			}
			if worst.Text != "problem" {
				worst = cell{Text: f.Severity, Class: "bad"}
			}
			state.say("bad", link{fmt.Sprintf("Broker %d, %s at %s: %s.", l.Broker, l.Name, l.Address, f.What), ""})
			state.say("", link{fmt.Sprintf("Why it matters: %s. What to do: %s.", f.GetWhy(), f.GetDo()), ""})
		}
		worst.Detail = strings.Join(all, "\n")
		list.Table.Rows = append(list.Table.Rows, []cell{
			node(l.Broker), text(l.Name), text(l.Protocol), text(l.Address), text(strings.Join(l.ResolvesTo, ", ")), worst,
		})
	}
	if len(state.Lines) == 0 && len(addresses) > 0 {
		state.say("good", link{"Clients find every broker where it says that it is.", ""})
	}
	state.say("faint", link{fmt.Sprintf("That is what node %d sees. A client elsewhere may see something else: run the command below there, with its settings.", found.Node), ""})
	if len(addresses) > 0 {
		v.Command = command("doctor", "-b", strings.Join(addresses, ","))
	}
	return nil
}
