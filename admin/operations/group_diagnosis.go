package operations

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/extension/clientlist"
	"github.com/streambus/streambus/internal/health/diagnosis"
)

// diagnoseGroups returns a report for each group. Its diagnosis is unknown, with the reason, if the cluster gives none.
func diagnoseGroups(ctx context.Context, client *kgo.Client, names []string, allPartitions bool) map[string]diagnosis.Report {
	const maxEscape = 6 // bytes of JSON for one of a name
	found := make(map[string]diagnosis.Report, len(names))
	for len(names) > 0 {
		n, size := 0, 0
		for n < min(len(names), diagnosis.MaxGroups) && size < extension.GroupDiagnosis.MaxRequestBytes/2 {
			size += maxEscape * len(names[n])
			n++
		}
		var resp diagnosis.Response
		err := extension.GroupDiagnosis.Do(ctx, client, diagnosis.Request{Groups: names[:n], AllPartitions: allPartitions}, &resp)
		for i, name := range names[:n] {
			var r diagnosis.Report
			switch {
			case errors.Is(err, extension.GroupDiagnosis.ErrUnsupported):
				r.Diagnosis = diagnosis.Unavailable(extension.GroupDiagnosis.ErrUnsupported.Error())
			case err != nil || len(resp.Diagnoses) != n || len(resp.Totals) != n:
				r.Diagnosis = diagnosis.Unavailable("the request for it failed: " + oneLine(orMissing(err).Error()))
			default:
				r = diagnosis.Report{Diagnosis: resp.Diagnoses[i], Totals: resp.Totals[i]}
			}
			found[name] = r
		}
		names = names[n:]
	}
	addTransactionalIDs(ctx, client, found)
	addMemberErrors(ctx, client, found)
	return found
}

// addTransactionalIDs names the transactions that withhold records, as far as the caller may describe them. The others keep their producer id.
func addTransactionalIDs(ctx context.Context, client *kgo.Client, reports map[string]diagnosis.Report) {
	blocked := map[int64][]*diagnosis.Position{}
	for _, r := range reports {
		for _, positions := range [][]diagnosis.Position{r.Diagnosis.Partitions, r.Diagnosis.AllPartitions} {
			for i := range positions {
				if id := positions[i].ProducerID; id != nil {
					blocked[*id] = append(blocked[*id], &positions[i])
				}
			}
		}
	}
	if len(blocked) == 0 {
		return
	}
	listed, _ := kadm.NewClient(client).ListTransactions(ctx, slices.Collect(maps.Keys(blocked)), nil)
	for _, t := range listed {
		for _, p := range blocked[t.ProducerID] {
			p.TransactionalID = t.TxnID
		}
	}
}

// addMemberErrors adds the latest error of a client that a diagnosis names, from the client list. So the caller sees no more than that shows.
func addMemberErrors(ctx context.Context, client *kgo.Client, reports map[string]diagnosis.Report) {
	failing := sync.OnceValues(func() (map[int64][]clientlist.Error, error) {
		var resp clientlist.Response
		err := extension.Clients.Do(ctx, client, clientlist.Request{Order: "errors"}, &resp)
		byKey := map[int64][]clientlist.Error{}
		for _, c := range resp.Clients {
			key := diagnosis.NewMember(c.ID, c.Host).Key()
			byKey[key] = append(byKey[key], c.Errors...)
		}
		return byKey, err
	})
	for group, r := range reports {
		d := r.Diagnosis
		for _, m := range namedMembers(d) {
			byKey, err := failing()
			if err != nil {
				d.Note("the members' errors are not available")
				break
			}
			errs := byKey[m.Key()]
			if i := slices.IndexFunc(errs, func(e clientlist.Error) bool { return concerns(&e, group, d) }); i >= 0 {
				e := &errs[i]
				d.Note("%s ago, %s got %s: %s", diagnosis.Span(time.Duration(e.AgeMs)*time.Millisecond), diagnosis.DescribeClient(m.ClientID, m.Host),
					strings.TrimSpace(e.Code+" "+e.ResourceType+" "+e.Resource), e.Reason)
				break
			}
		}
	}
}

// namedMembers returns the members of the partitions that are not current, and then those that have departed.
func namedMembers(d *diagnosis.Diagnosis) (members []diagnosis.Member) {
	if len(d.Partitions) == 0 {
		return nil
	}
	for _, p := range d.Partitions {
		if p.Host != "" {
			members = append(members, diagnosis.Member{ClientID: p.ClientID, Host: p.Host})
		}
	}
	for _, departure := range d.Departures {
		members = append(members, diagnosis.Member{ClientID: departure.ClientID, Host: departure.Host})
	}
	return members
}

// concerns reports whether an error is not about another group or topic. Several applications may share a client id.
func concerns(e *clientlist.Error, group string, d *diagnosis.Diagnosis) bool {
	switch e.ResourceType {
	case clientlist.OnGroup:
		return e.Resource == group
	case clientlist.OnTopic:
		return slices.ContainsFunc(d.Partitions, func(p diagnosis.Position) bool { return p.Topic == e.Resource })
	}
	return true
}

// CommandOn returns a command line with one argument, which may look like a flag.
func CommandOn(command, argument, flags string) string {
	if strings.HasPrefix(argument, "-") {
		return "streambus " + command + " " + flags + " -- " + ShellWord(argument)
	}
	return "streambus " + command + " " + ShellWord(argument) + " " + flags
}

// ShellWord quotes a word for a shell. The result has only printable characters.
func ShellWord(word string) string {
	special := func(c rune) bool {
		return c > unicode.MaxASCII || (!unicode.IsLetter(c) && !unicode.IsDigit(c) && !strings.ContainsRune("-_./:,+@", c))
	}
	switch {
	case word != "" && !strings.ContainsFunc(word, special):
		return word
	case !strings.ContainsFunc(word, func(c rune) bool { return !strconv.IsPrint(c) || c == unicode.ReplacementChar }):
		return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}
	var escaped strings.Builder
	for _, b := range []byte(word) {
		if special(rune(b)) {
			fmt.Fprintf(&escaped, `\%03o`, b)
		} else {
			escaped.WriteByte(b)
		}
	}
	return "$'" + escaped.String() + "'"
}
