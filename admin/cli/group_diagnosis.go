package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/health/diagnosis"
)

// diagnoseGroups returns a diagnosis for each group. It is unknown, with the reason, if the cluster gives none.
func diagnoseGroups(ctx context.Context, client kmsg.Requestor, names []string) map[string]*diagnosis.Diagnosis {
	const maxEscape = 6 // bytes of JSON for one of a name
	found := make(map[string]*diagnosis.Diagnosis, len(names))
	for len(names) > 0 {
		n, size := 0, 0
		for n < min(len(names), diagnosis.MaxGroups) && size < extension.GroupDiagnosis.MaxRequestBytes/2 {
			size += maxEscape * len(names[n])
			n++
		}
		var resp diagnosis.Response
		err := extension.GroupDiagnosis.Do(ctx, client, diagnosis.Request{Groups: names[:n]}, &resp)
		for i, name := range names[:n] {
			switch {
			case errors.Is(err, extension.GroupDiagnosis.ErrUnsupported):
				found[name] = diagnosis.Unavailable(err.Error())
			case err != nil || len(resp.Diagnoses) != n:
				found[name] = diagnosis.Unavailable("the request for it failed: " + oneLine(orMissing(err).Error()))
			default:
				found[name] = resp.Diagnoses[i]
			}
		}
		names = names[n:]
	}
	return found
}

// diagnosisCell returns a diagnosis in one line. The columns before it have the lag, so it explains only the states that need more.
func diagnosisCell(d *diagnosis.Diagnosis) string {
	switch {
	case d == nil:
		return "-"
	case d.State == diagnosis.Current || (d.State == diagnosis.NoMembers && !d.RetentionNear):
		return d.State.Label()
	case d.State == diagnosis.UnusedOffsets && len(d.UnusedTopics) > 0:
		return "current, with unused offsets of " + strings.Join(d.UnusedTopics, ", ")
	case len(d.Partitions) > 0:
		return headline(d) + "; " + d.Partitions[0].String()
	}
	return headline(d)
}

func headline(d *diagnosis.Diagnosis) string {
	if d.Warning {
		return "WARNING " + d.Headline()
	}
	return d.Headline()
}

// writeDiagnosis prints the diagnosis, and the commands for the next step.
func (g *GroupDescription) writeDiagnosis(w io.Writer) error {
	d := g.Diagnosis
	if d == nil {
		return nil
	}
	lines := []string{"diagnosis: " + headline(d)}
	for _, p := range d.Partitions {
		lines = append(lines, "  "+p.String())
		if d.State.Blocked() {
			flags := fmt.Sprintf("--partition %d --offset %d --count 1", p.Partition, p.Offset)
			lines = append(lines, "    show the record: "+commandOn("consume", p.Topic, flags))
		}
	}
	for _, topic := range d.UnusedTopics {
		lines = append(lines, "  no member reads "+topic, "    delete its offsets: "+commandOn("group delete-offsets", g.Group, "--topic="+shellWord(topic)))
	}
	for _, line := range lines {
		if _, err := fmt.Fprintln(w, EscapeControl(line)); err != nil {
			return err
		}
	}
	return nil
}

// commandOn returns a command line with one argument, which may look like a flag.
func commandOn(command, argument, flags string) string {
	if strings.HasPrefix(argument, "-") {
		return "streambus " + command + " " + flags + " -- " + shellWord(argument)
	}
	return "streambus " + command + " " + shellWord(argument) + " " + flags
}

// shellWord quotes a word for a shell. The result has only printable characters.
func shellWord(word string) string {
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
