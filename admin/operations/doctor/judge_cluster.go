package doctor

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/streambus/streambus/admin/operations"
)

// viewFindings evaluates the cluster as one bootstrap address describes it.
func viewFindings(v *View) []Finding {
	var list []Finding
	switch {
	case v.ClusterID != "":
		list = append(list, Finding{Severity: OK, What: "cluster id " + v.ClusterID})
	case v.Version >= 2:
		list = append(list, Finding{Severity: Warning, What: "the cluster has no id", Why: "clients can't tell when an address leads to another cluster", Do: "see the broker's log: a broker gets the id from its controller"})
	}
	if v.Version >= 1 {
		list = append(list, controllerFinding(v))
	}
	if len(v.Brokers) == 0 {
		list = append(list, Finding{Severity: Problem, What: "the Metadata response lists no brokers", Why: "clients have no broker to connect to",
			Do: "wait until the broker has registered with its controller; see its log if that takes longer than seconds"})
	}
	if v.LeftOut > 0 {
		list = append(list, Finding{Severity: Warning, What: fmt.Sprintf("%s were skipped", operations.FormatCount(v.LeftOut, "broker")),
			Why: "their state is unknown", Do: "give their addresses with -b"})
	}
	return append(list, leaderFindings(v)...)
}

func controllerFinding(v *View) Finding {
	for _, b := range v.Brokers {
		if b.ID == v.Controller {
			return Finding{Severity: OK, What: fmt.Sprintf("controller: broker %d; the cluster has %s", v.Controller, operations.FormatCount(len(v.Brokers), "broker"))}
		}
	}
	f := Finding{Severity: Warning, What: fmt.Sprintf("the controller (%d) is not among the brokers", v.Controller),
		Why: "some clients send admin requests to the controller", Do: "see the brokers' logs for the election of a controller"}
	if v.Controller < 0 {
		f.What = "no controller is known"
	}
	return f
}

func leaderFindings(v *View) []Finding {
	var list []Finding
	if v.NoLeader > 0 {
		list = append(list, Finding{Severity: Problem, What: fmt.Sprintf("%d of %s without a leader: %s", v.NoLeader, operations.FormatCount(v.Partitions, "partition"), named(v.Leaderless, v.NoLeader)),
			Why: "they can be neither written nor read",
			Do:  "start the brokers that hold their in-sync replicas; `topic describe` shows which"})
	}
	if v.NumLost > 0 {
		list = append(list, Finding{Severity: Problem, What: fmt.Sprintf("%s led by a broker that is not in the list: %s", operations.FormatCount(v.NumLost, "partition"), named(v.Lost, v.NumLost)),
			Why: "clients don't know where to send requests for them", Do: "check that the broker has this listener (it must be in its advertised.listeners too) and is running"})
	}
	if len(list) == 0 {
		list = append(list, Finding{Severity: OK, What: fmt.Sprintf("%s, each with a leader", operations.FormatCount(v.Partitions, "partition"))})
	}
	if v.NumLagging > 0 {
		list = append(list, Finding{Severity: Warning, What: fmt.Sprintf("%d of %s under-replicated: %s; replicas that are not in sync are on %s %s",
			v.NumLagging, operations.FormatCount(v.Partitions, "partition"), named(v.Lagging, v.NumLagging), operations.Plural(len(v.Behind), "broker"), ids(v.Behind)),
			Why: "fault tolerance is reduced, and acks=all writes are rejected if the ISR falls below min.insync.replicas",
			Do:  "start those brokers, or check their logs; `cluster describe --partitions` shows all"})
	}
	return list
}

// ids formats the first maxNamed broker IDs.
func ids(list []int32) string {
	var names []string
	for _, id := range list[:min(len(list), maxNamed)] {
		names = append(names, strconv.Itoa(int(id)))
	}
	return named(names, len(list))
}

func named(list []string, total int) string {
	text := strings.Join(list, ", ")
	if total > len(list) {
		text += ", ..."
	}
	return text
}

// clusterFindings checks that all bootstrap addresses return the same cluster ID.
func clusterFindings(bootstraps []*Endpoint) []Finding {
	byID := map[string][]string{}
	var ids []string
	for _, e := range bootstraps {
		if e.Answer == nil || e.Answer.View == nil || e.Answer.View.ClusterID == "" {
			continue
		}
		id := e.Answer.View.ClusterID
		if byID[id] == nil {
			ids = append(ids, id)
		}
		byID[id] = append(byID[id], e.String())
	}
	if len(ids) < 2 {
		return nil
	}
	parts := make([]string, len(ids))
	for i, id := range ids {
		parts[i] = fmt.Sprintf("%s is cluster %s", strings.Join(byID[id], " and "), id)
	}
	return []Finding{{Subject: "cluster", Severity: Problem, What: "the bootstrap addresses belong to different clusters: " + strings.Join(parts, ", "),
		Why: "a client connects to one of them at random", Do: "give addresses of one cluster only"}}
}
