package cli

import (
	"cmp"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/extension/clientlist"
)

// maxTopicsInCell limits the topics that a row of the list names for each direction.
const maxTopicsInCell = 2

// WriteClientList prints a line for each client, and then one for each of their errors.
func WriteClientList(w io.Writer, l *operations.ClientList) error {
	names := clientNameColumns(l)
	isSum := l.ByHost || l.ByPrincipal
	who := names
	if !isSum {
		who = append(who, "SOFTWARE")
	}
	t := NewTableWriter(w, append(who, "CONNECTIONS", "CONNECTS/S", "REQUESTS/S", "WRITE/S", "READ/S", "THROTTLED", "IDLE", "WRITES", "READS")...)
	hasErrors := false
	for i := range l.Clients {
		c := &l.Clients[i]
		cells := clientNameCells(l, c)
		if !isSum {
			cells = append(cells, orDash(strings.Join(c.Software, ", ")))
		}
		t.Row(append(cells, c.Connections, rateCell(c.ConnectionRate), rateCell(c.RequestRate), sizeCell(w, &c.WriteByteRate), sizeCell(w, &c.ReadByteRate),
			throttleCell(c.ThrottleMs), ageCell(c.IdleMs), topicsCell(c.Writes, c.TopicsTruncated), topicsCell(c.Reads, c.TopicsTruncated))...)
		hasErrors = hasErrors || len(c.Errors) > 0
	}
	if err := t.Flush(); err != nil {
		return err
	}
	if l.Truncated {
		fmt.Fprintf(w, "Only the first %d are shown.\n", len(l.Clients))
	}
	if l.OnlyPrincipal != "" {
		fmt.Fprintf(w, "Only the clients of %q are shown. The others need DESCRIBE on the cluster.\n", l.OnlyPrincipal)
	}
	if !hasErrors {
		return nil
	}
	fmt.Fprintln(w)
	t = NewTableWriter(w, append(names, clientErrorColumns...)...)
	for i := range l.Clients {
		for _, e := range l.Clients[i].Errors {
			t.Row(append(clientNameCells(l, &l.Clients[i]), clientErrorCells(e)...)...)
		}
	}
	return t.Flush()
}

func clientNameColumns(l *operations.ClientList) []string {
	switch {
	case l.ByHost:
		return []string{"HOST"}
	case l.ByPrincipal:
		return []string{"PRINCIPAL"}
	}
	return []string{"CLIENT", "HOST", "PRINCIPAL"}
}

func clientNameCells(l *operations.ClientList, c *clientlist.Client) []any {
	switch {
	case l.ByHost:
		return []any{c.Host}
	case l.ByPrincipal:
		return []any{orDash(c.Principal)}
	}
	return []any{clientlist.Label(c.ID, c.OtherIDs), c.Host, orDash(c.Principal)}
}

var clientErrorColumns = []string{"ERROR", "COUNT", "AGO", "API", "RESOURCE", "REASON"}

func clientErrorCells(e clientlist.Error) []any {
	return []any{e.Code, e.Count, ageCell(e.AgeMs), orDash(e.API), orDash(strings.TrimSpace(e.ResourceType + " " + e.Resource)), e.Reason}
}

// rateCell keeps a low rate apart from none.
func rateCell(rate float64) string {
	if rate == 0 || rate >= 10 {
		return strconv.FormatFloat(rate, 'f', 0, 64)
	}
	return strconv.FormatFloat(max(rate, 0.1), 'f', 1, 64)
}

func ageCell(ms int64) string { return (time.Duration(ms/1000) * time.Second).String() }

func throttleCell(ms int64) string {
	switch {
	case ms == 0:
		return "-"
	case ms < 1000:
		return fmt.Sprint(ms, "ms")
	}
	return ageCell(ms)
}

// topicsCell names the busiest topics, and counts the others.
func topicsCell(topics []clientlist.Topic, truncated bool) string {
	var names []string
	for _, t := range topics[:min(len(topics), maxTopicsInCell)] {
		names = append(names, t.Topic)
	}
	if more := len(topics) - len(names); more > 0 {
		names = append(names, fmt.Sprint("+", more))
		if truncated {
			names = append(names, "...")
		}
	}
	return orDash(strings.Join(names, ","))
}

// WriteClientDetails prints a section for each client.
func WriteClientDetails(w io.Writer, d *operations.ClientList) error {
	return writeTables(w, d.Clients, writeClient)
}

func writeClient(w io.Writer, c *clientlist.Client) error {
	t := NewTableWriter(w)
	t.Row("Client:", clientlist.Label(c.ID, c.OtherIDs))
	t.Row("Host:", c.Host)
	t.Row("Principal:", cmp.Or(c.Principal, "none (not authenticated)"))
	t.Row("Software:", cmp.Or(strings.Join(c.Software, ", "), "not reported"))
	t.Row("Listeners:", orDash(strings.Join(c.Listeners, ", ")))
	t.Row("Brokers:", operations.JoinInts(c.Nodes))
	t.Row("Connections:", fmt.Sprintf("%d open, %s new per second", c.Connections, rateCell(c.ConnectionRate)))
	t.Row("Requests:", fmt.Sprintf("%s per second, the last %s ago", rateCell(c.RequestRate), ageCell(c.IdleMs)))
	t.Row("Throttled:", throttleCell(c.ThrottleMs))
	if c.TopicsTruncated {
		t.Row("Topics:", "truncated: it uses more than the brokers can track")
	}
	tables := []*TableWriter{t}
	if len(c.Writes) > 0 {
		t = NewTableWriter(w, "WRITES", "BYTES/S", "RECORDS/S", "BYTES", "RECORDS", "ACKS", "CODEC", "BATCH-BYTES", "BATCH-RECORDS", "IDLE")
		for _, u := range c.Writes {
			t.Row(u.Topic, sizeCell(w, &u.ByteRate), rateCell(u.RecordRate), sizeCell(w, &u.Bytes), u.Records, orDash(strings.Join(u.Acks, ",")),
				orDash(strings.Join(u.Codecs, ",")), sizeCell(w, &u.BatchBytes), rateCell(float64(u.Records)/float64(max(u.Batches, 1))), ageCell(u.IdleMs))
		}
		tables = append(tables, t)
	}
	if len(c.Reads) > 0 {
		t = NewTableWriter(w, "READS", "BYTES/S", "BYTES", "IDLE")
		for _, u := range c.Reads {
			t.Row(u.Topic, sizeCell(w, &u.ByteRate), sizeCell(w, &u.Bytes), ageCell(u.IdleMs))
		}
		tables = append(tables, t)
	}
	if len(c.Errors) > 0 {
		t = NewTableWriter(w, clientErrorColumns...)
		for _, e := range c.Errors {
			t.Row(clientErrorCells(e)...)
		}
		tables = append(tables, t)
	}
	return writeTables(w, tables, func(_ io.Writer, t **TableWriter) error { return (*t).Flush() })
}
