package ui

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/internal/extension/clientlist"
)

// clients shows the busiest clients, or those that the filters select, and their errors.
func clients(v *visit) error {
	v.Title = "Clients"
	request := &v1.ListClientsRequest{
		Topic: v.get("topic"), Host: v.get("host"), Principal: v.get("principal"), OrderBy: v.get("order"), Limit: pageSize,
		ByHost: v.get("byHost") != "", ByPrincipal: v.get("byPrincipal") != "",
	}
	byHost := strings.Join(when(request.ByHost, "true"), "")
	byPrincipal := strings.Join(when(request.ByPrincipal, "true"), "")
	words := flags("--topic", request.Topic, "--host", request.Host, "--principal", request.Principal, "--sort", request.OrderBy)
	v.Command = command(slices.Concat([]string{"client", "list"}, words, when(request.ByHost, "--by-host"), when(request.ByPrincipal, "--by-principal"))...)
	v.Curl = v.shell.curl("/v1/clients", "topic", request.Topic, "host", request.Host, "principal", request.Principal, "orderBy", request.OrderBy,
		"byHost", byHost, "byPrincipal", byPrincipal)
	v.add("").Form = &form{To: "/clients", Button: "Apply", Fields: []field{
		{Name: "topic", Label: "Topic", Value: request.Topic},
		{Name: "host", Label: "Host", Value: request.Host, Hint: "IP address"},
		{Name: "principal", Label: "Principal", Value: request.Principal},
		{Name: "order", Label: "Sort by", Kind: "choice", Value: request.OrderBy, Choices: clientlist.Orders},
		{Name: "byHost", Label: "Add up by host", Kind: "check", Value: "true", Checked: request.ByHost},
		{Name: "byPrincipal", Label: "Add up by principal", Kind: "check", Value: "true", Checked: request.ByPrincipal},
	}}
	found, err := v.listClients(request)
	if err != nil {
		return err
	}
	list := v.add("")
	list.Fresh = true
	who, nameCells := clientNames(request)
	list.Table = &table{
		Class: "dense clients", Head: head(append(who, "Connections#", "Requests#", "Write#", "Read#", "Topics", "Status")...),
		Empty: "No matching client has been seen in the last " + formatSeconds(clientlist.Retention.Seconds()) + ".",
	}
	for _, c := range found.Clients {
		list.Table.addRow(append(nameCells(c),
			connectionsCell(c), numeric(formatRate(c.RequestRate)), byteRateCell(c.WriteByteRate), byteRateCell(c.ReadByteRate), clientTopics(c), clientStatus(c))...)
	}
	if found.Truncated {
		list.addLine("faint", link{fmt.Sprintf("Only the first %d are shown. Filter or sort the list to see others.", len(found.Clients)), ""})
	}
	noteOnlyPrincipal(list, found)
	v.clientErrors(found.Clients, request)
	return nil
}

// clientNames returns the columns that identify a row of the list, and their cells.
func clientNames(request *v1.ListClientsRequest) (columns []string, cells func(*v1.Client) []cell) {
	switch {
	case request.GetByHost():
		return []string{"Host"}, func(c *v1.Client) []cell { return []cell{hostCell(c)} }
	case request.GetByPrincipal():
		return []string{"Principal"}, func(c *v1.Client) []cell { return []cell{principalCell(c)} }
	}
	return []string{"Client", "Host", "Principal"}, func(c *v1.Client) []cell { return []cell{clientName(c), hostCell(c), principalCell(c)} }
}

func noteOnlyPrincipal(s *part, found *v1.ListClientsResponse) {
	if found.OnlyPrincipal != "" {
		s.addLine("faint", link{"Only the clients of " + exactName(found.OnlyPrincipal) + " are shown. The others need the DESCRIBE permission on the cluster.", ""})
	}
}

func (v *visit) listClients(request *v1.ListClientsRequest) (*v1.ListClientsResponse, error) {
	found, err := invoke[*v1.ListClientsResponse](v, v1.ClientServiceListClientsProcedure, request)
	for _, e := range found.GetErrors() {
		v.Errors = append(v.Errors, e.Message)
	}
	return found, err
}

// clientDetail shows all details of the clients that have one id, host and principal.
func clientDetail(v *visit) error {
	id := v.exact("id")
	request := &v1.ListClientsRequest{Id: &id, Host: v.get("host"), Principal: v.exact("principal"), Limit: pageSize}
	v.Title = clientlist.Label(clientlist.Name(id), false)
	if id == "" {
		v.Title = "Clients without a listed id"
	}
	v.Parent = link{"Clients", "/clients"}
	v.Command = command(append([]string{"client", "describe", positional(id)}, flags("--host", request.Host, "--principal", request.Principal)...)...)
	v.Curl = v.shell.curl("/v1/clients", "id", id, "host", request.Host, "principal", request.Principal)
	found, err := v.listClients(request)
	if err != nil {
		return err
	}
	if len(found.Clients) == 0 {
		missing := v.add("")
		missing.addLine("empty", link{"This client has not been seen in the last " + formatSeconds(clientlist.Retention.Seconds()) + ".", ""})
		noteOnlyPrincipal(missing, found)
	}
	for _, c := range found.Clients {
		v.clientSections(c, len(found.Clients) > 1 || id == "")
	}
	if found.Truncated {
		v.add("").addLine("faint", link{fmt.Sprintf("Only the first %d hosts are shown.", len(found.Clients)), ""})
	}
	v.refreshAll()
	return nil
}

func (v *visit) clientSections(c *v1.Client, withHeading bool) {
	summary := v.add("")
	if withHeading {
		summary.Heading = clientlist.Label(c.Id, c.OtherIds) + " at " + c.Host
	}
	throttled := text("no")
	if c.ThrottleMs > 0 {
		throttled = text(formatMillis(c.ThrottleMs))
	}
	summary.Stats = []stat{
		{"Status", clientStatus(c)}, {"Host", hostCell(c)}, {"Principal", principalCell(c)}, {"Software", orDash(strings.Join(c.Software, ", "))},
		{"Listeners", orDash(strings.Join(c.Listeners, ", "))}, {"Brokers", text(ids(c.Nodes))}, {"Connections", connectionsCell(c)},
		{"Requests", text(formatRate(c.RequestRate))}, {"Throttled", throttled},
	}
	if c.TopicsTruncated {
		summary.addLine("faint", link{"The lists of topics are truncated: this client uses more than the brokers can track.", ""})
	}
	writes := &table{Head: head(append([]string{"Topic"}, writeColumns...)...), Empty: "No recent writes."}
	for _, t := range c.Writes {
		writes.addRow(append([]cell{{Text: t.Topic, To: topicPage(t.Topic, "/clients")}}, writeCells(t)...)...)
	}
	v.add("Writes").Table = writes
	reads := &table{Head: head(append([]string{"Topic"}, readColumns...)...), Empty: "No recent reads."}
	for _, t := range c.Reads {
		reads.addRow(append([]cell{{Text: t.Topic, To: topicPage(t.Topic, "/clients")}}, readCells(t)...)...)
	}
	v.add("Reads").Table = reads
	failures := &table{Head: head(errorColumns...), Empty: "No recent errors."}
	for _, e := range c.Errors {
		failures.addRow(errorCells(e)...)
	}
	v.add("Errors").Table = failures
}

// maxTopicClients limits the writers and readers on a topic's page.
const maxTopicClients = 500

// topicClients shows who writes and reads a topic.
func topicClients(v *visit) error {
	name := v.topic()
	v.Command = command(append([]string{"client", "list"}, flags("--topic", name)...)...)
	v.Curl = v.shell.curl("/v1/clients", "topic", name)
	if _, err := v.describeTopic(name); err != nil {
		return err
	}
	found, err := v.listClients(&v1.ListClientsRequest{Topic: name, Limit: maxTopicClients})
	switch {
	case denied(err):
		v.add("").addLine("empty", link{"Listing writers and readers needs the DESCRIBE permission on the cluster.", ""})
	case err != nil:
		v.Errors = append(v.Errors, errorText(err))
	default:
		v.writersAndReaders(found)
	}
	return v.producerIDs(name)
}

func (v *visit) writersAndReaders(found *v1.ListClientsResponse) {
	recently := " in the last " + formatSeconds(clientlist.Retention.Seconds()) + "."
	who, nameCells := clientNames(nil)
	writers, readers := v.add("Writers"), v.add("Readers")
	writers.Fresh, readers.Fresh = true, true
	writers.Table = &table{Class: "dense clients", Head: head(slices.Concat(who, writeColumns)...), Empty: "No client has written to this topic" + recently}
	readers.Table = &table{Class: "dense clients", Head: head(slices.Concat(who, readColumns)...), Empty: "No client has read this topic" + recently}
	if found.Truncated || len(found.Errors) > 0 || found.OnlyPrincipal != "" {
		writers.Table.Empty, readers.Table.Empty = "None found, but the list is incomplete.", "None found, but the list is incomplete."
	}
	if found.Truncated {
		writers.addLine("faint", link{fmt.Sprintf("Only the %d busiest clients are shown.", len(found.Clients)), ""})
	}
	noteOnlyPrincipal(writers, found)
	for _, c := range found.Clients {
		names := nameCells(c)
		for _, t := range c.Writes {
			writers.Table.addRow(slices.Concat(names, writeCells(t))...)
		}
		for _, t := range c.Reads {
			readers.Table.addRow(slices.Concat(names, readCells(t))...)
		}
	}
	v.clientErrors(found.Clients, nil)
}

// clientErrors adds a table with the errors of all clients.
func (v *visit) clientErrors(list []*v1.Client, request *v1.ListClientsRequest) {
	who, nameCells := clientNames(request)
	if !request.GetByHost() && !request.GetByPrincipal() { // the reasons need the width
		who = []string{"Client", "Host"}
		nameCells = func(c *v1.Client) []cell {
			return []cell{{Text: clientlist.Label(c.Id, c.OtherIds), To: clientPage(c)}, hostCell(c)}
		}
	}
	failures := v.add("Errors")
	failures.Fresh = true
	failures.Table = &table{Class: "dense clients", Head: head(slices.Concat(who, errorColumns)...), Empty: "These clients have had no recent errors."}
	for _, c := range list {
		for _, e := range c.Errors {
			failures.Table.addRow(slices.Concat(nameCells(c), errorCells(e))...)
		}
	}
}

var (
	writeColumns = []string{"Rate#", "Records#", "Total#", "Acks", "Codec", "Batch size#", "Last write#"}
	readColumns  = []string{"Rate#", "Total#", "Last fetch#"}
	errorColumns = []string{"Error", "Resource", "Reason", "Count#", "Last#"}
)

func writeCells(t *v1.ClientTopic) []cell {
	return []cell{
		byteRateCell(t.ByteRate), numeric(formatRate(t.GetRecordRate())), size(&t.Bytes), orDash(strings.Join(t.Acks, ", ")), orDash(strings.Join(t.Codecs, ", ")),
		size(t.BatchBytes), agoCell(t.IdleMs),
	}
}

func readCells(t *v1.ClientTopic) []cell {
	return []cell{byteRateCell(t.ByteRate), size(&t.Bytes), agoCell(t.IdleMs)}
}

func errorCells(e *v1.ClientError) []cell {
	resource := orDash("")
	if e.ResourceType != "" {
		resource = text(e.ResourceType + " " + exactName(e.Resource))
	}
	return []cell{{Text: e.Code, Class: "whole", Note: e.Api}, resource, {Text: e.Reason, Class: "long"}, number(e.Count), agoCell(e.AgeMs)}
}

func clientPage(c *v1.Client) string {
	return buildURL("/client", "id", c.Id, "host", c.Host, "principal", c.Principal)
}

func clientName(c *v1.Client) cell {
	return cell{Text: clientlist.Label(c.Id, c.OtherIds), To: clientPage(c), Class: "long", Note: strings.Join(c.Software, ", ")}
}

func hostCell(c *v1.Client) cell {
	return cell{Text: c.Host, To: buildURL("/clients", "host", c.Host), Class: "whole"}
}

func principalCell(c *v1.Client) cell {
	if c.Principal == "" {
		return text("–")
	}
	return cell{Text: exactName(c.Principal), To: buildURL("/clients", "principal", c.Principal)}
}

// connectionsCell also shows the rate of new connections, if the client keeps reconnecting.
func connectionsCell(c *v1.Client) cell {
	open := number(c.Connections)
	if c.ConnectionRate >= 1 && c.ConnectionRate > float64(c.Connections) {
		open.Note = formatRate(c.ConnectionRate) + " new"
	}
	return open
}

// clientTopics names the busiest topic, and counts the others.
func clientTopics(c *v1.Client) cell {
	all := slices.Concat(c.Writes, c.Reads)
	if len(all) == 0 {
		return orDash("")
	}
	busiest := slices.MaxFunc(all, func(a, b *v1.ClientTopic) int { return cmp.Compare(a.ByteRate, b.ByteRate) })
	others := map[string]bool{}
	for _, t := range all {
		others[t.Topic] = true
	}
	topics := cell{Text: busiest.Topic, To: topicPage(busiest.Topic, "/clients")}
	if len(others) > 1 {
		topics.Note = "+" + strconv.Itoa(len(others)-1)
	}
	return topics
}

// currentErrorMs is the age up to which an error determines a client's status.
const currentErrorMs = 60_000

func clientStatus(c *v1.Client) cell {
	failing := len(c.Errors) > 0 && c.Errors[0].AgeMs < currentErrorMs
	switch {
	case failing && c.Errors[0].Code == clientlist.Throttled:
		return badge(warn, "throttled")
	case failing:
		return badge(bad, "errors")
	case c.Connections == 0:
		return cell{Text: "disconnected", Badge: neutral, Note: formatAge(c.IdleMs)}
	}
	return badge(good, "connected")
}

func byteRateCell(rate int64) cell { return numeric(formatByteRate(float64(rate))) }

// formatRate keeps a low rate apart from none.
func formatRate(rate float64) string {
	if rate == 0 || rate >= 10 {
		return formatCount(rate) + "/s"
	}
	return decimal(max(rate, 0.1)) + "/s"
}

func agoCell(ms int64) cell { return numeric(formatAge(ms)) }

func formatAge(ms int64) string {
	if ms < 1000 {
		return "now"
	}
	return formatMillis(ms/1000*1000) + " ago"
}
