package cli

import (
	"cmp"
	"fmt"
	"io"
	"strconv"

	"github.com/streambus/streambus/admin/operations"
)

// WriteDrained prints the moves and a sentence.
func WriteDrained(w io.Writer, d *operations.Drained) error {
	if len(d.Moves) > 0 {
		if err := WriteMoveList(w, d.Moves); err != nil {
			return err
		}
	}
	text := fmt.Sprintf("node %d has no replicas and will get none until you run: streambus cluster undrain %d\n"+
		"if it is a voter, demote it before you stop it for good: streambus cluster remove-voter %d", d.Node, d.Node, d.Node)
	switch {
	case d.DryRun && d.ForRestart:
		text = fmt.Sprintf("node %d would give up leadership of its partitions", d.Node)
	case d.DryRun:
		text = fmt.Sprintf("node %d would lose %d replicas", d.Node, len(d.Moves))
	case d.ForRestart:
		text = fmt.Sprintf("node %d can be restarted. Afterwards, run: streambus cluster undrain %d", d.Node, d.Node)
	}
	if len(d.Leads) > 0 {
		text += "\nno other broker can lead " + operations.SummarizeNames(d.Leads)
	}
	_, err := fmt.Fprintln(w, text)
	return err
}

// WriteUndrained prints a sentence.
func WriteUndrained(w io.Writer, u *operations.Undrained) error {
	_, err := fmt.Fprintf(w, "node %d can host and lead partitions again. To rebalance existing partitions, run: streambus cluster balance\n", u.Node)
	return err
}

// WriteRefreshedKeys prints a row for each node and issuer.
func WriteRefreshedKeys(w io.Writer, r *operations.RefreshedKeys) error {
	t := NewTableWriter(w, "NODE", "ISSUER", "KEYS", "RESULT")
	for _, node := range r.Nodes {
		if len(node.Issuers) == 0 {
			t.Row(node.ID, "-", "-", cmp.Or(node.Error, "no issuer"))
		}
		for _, issuer := range node.Issuers {
			t.Row(node.ID, issuer.URL, issuer.Keys, cmp.Or(issuer.Error, "refreshed"))
		}
	}
	return t.Flush()
}

// WriteForkedTimeline prints the new timeline and the next step.
func WriteForkedTimeline(w io.Writer, f *operations.ForkedTimeline) error {
	_, err := fmt.Fprintf(w, "the cluster is on timeline %s, a child of %s; restart its nodes one at a time to resume uploads and backups\n", f.Timeline, f.Parent)
	return err
}

// WriteNodeChange prints the node on a line.
func WriteNodeChange(w io.Writer, c *operations.NodeChange) error {
	t := NewTableWriter(w, "NODE", "RESULT", "DIRECTORY")
	t.Row(strconv.Itoa(int(c.Node)), c.Result, orDash(c.Directory))
	return t.Flush()
}
