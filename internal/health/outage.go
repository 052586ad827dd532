package health

import (
	"fmt"
	"slices"
)

// outage finds the findings that are only consequences of unreachable nodes. They stay in the report's list, on which metrics and
// scripts depend; the console and the commands show them beneath their cause.
type outage struct {
	nodes     []int32
	explained map[string]int // objects, by check
}

func outageOf(c *Cluster) outage {
	o := outage{explained: map[string]int{}}
	for i := range c.Nodes {
		if c.Nodes[i].State == NodeUnreachable {
			o.nodes = append(o.nodes, c.Nodes[i].ID)
		}
	}
	return o
}

// attribute counts an object of a check as explained if all the nodes that it lacks are unreachable.
func (o outage) attribute(c *Check, missing ...int32) {
	if len(missing) > 0 && !slices.ContainsFunc(missing, func(id int32) bool { return !slices.Contains(o.nodes, id) }) {
		o.explained[c.Name]++
	}
}

// annotate names the node and sets CausedBy. A finding with any unexplained object stays independent, so an outage hides no second fault.
func (o outage) annotate(list []Finding) {
	cause := slices.IndexFunc(list, func(f Finding) bool { return f.Check == nodeUnreachable.Name })
	if cause < 0 {
		return
	}
	list[cause].Summary = fmt.Sprintf("Node %d is down or unreachable", o.nodes[0])
	if len(o.nodes) > 1 {
		list[cause].Summary = fmt.Sprintf("%d nodes are down or unreachable", len(o.nodes))
	}
	for i, f := range list {
		if o.explained[f.Check] == f.Count {
			list[i].CausedBy = nodeUnreachable.Name
		}
	}
}
