package doctor

import (
	"fmt"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// serviceFindings evaluates the group coordinator, DescribeConfigs and the metadata quorum, if they were probed.
func serviceFindings(a *Answer) []Finding {
	var list []Finding
	if c := a.Services.Coordinator; c != nil {
		list = append(list, coordinatorFinding(c, a.View))
	}
	switch code := a.Services.Configs; {
	case code == nil:
	case *code == 0:
		list = append(list, Finding{Severity: OK, What: "configurations can be described"})
	default:
		list = append(list, Finding{Severity: Warning, What: "DescribeConfigs returns " + errorName(*code),
			Why: "tools can't show or change configurations",
			Do:  "see the broker's log; with ACLs, the user needs DESCRIBE_CONFIGS"})
	}
	if a.Services.Quorum != nil {
		list = append(list, quorumFinding(a.Services.Quorum))
	}
	return list
}

func coordinatorFinding(c *Coordinator, v *View) Finding {
	at := fmt.Sprintf("broker %d at %s", c.Member.ID, c.Member)
	if c.Code != 0 {
		return Finding{Severity: Warning, What: "FindCoordinator returns " + errorName(c.Code),
			Why: "consumers in groups wait until there is a coordinator",
			Do:  "check whether the partitions of " + kafkaproto.OffsetsTopic + " have leaders; `topic describe` shows them"}
	}
	i := slices.IndexFunc(v.Brokers, func(m Member) bool { return m.ID == c.Member.ID })
	switch {
	case i < 0:
		return Finding{Severity: Problem, What: "a consumer group would be coordinated by " + at + ", which is not among the brokers",
			Why: "consumers in groups can't reach their coordinator", Do: "check whether that broker runs and has this listener"}
	case v.Brokers[i].Host != c.Member.Host || v.Brokers[i].Port != c.Member.Port:
		return Finding{Severity: Problem, What: fmt.Sprintf("a consumer group is sent to %s, but Metadata has that broker at %s", at, v.Brokers[i]),
			Why: "consumers in groups use a different address from producers, which may be unreachable",
			Do:  "make both addresses the same: a proxy must also rewrite FindCoordinator responses"}
	}
	return Finding{Severity: OK, What: "a consumer group would be coordinated by " + at}
}
