package ui

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	registryPrefix = "/schema-registry" // of the registry's API on the admin listener
	// Larger schemas are not indented, because that can multiply their size.
	maxIndentedSchema = 256 << 10
	maxSchemaLines    = 20_000
)

// schemaVersion is a version of a subject in the registry's API.
type schemaVersion struct{ client.Schema }

func (s *schemaVersion) format() cell { return badge(info, cmp.Or(string(s.Type), "AVRO")) }

func (s *schemaVersion) lines() []string {
	source := []byte(strings.ReplaceAll(s.Text, "\r\n", "\n"))
	var indented bytes.Buffer
	if len(source) <= maxIndentedSchema && depthOf(source) <= maxDepth && json.Indent(&indented, source, "", "  ") == nil {
		source = indented.Bytes()
	}
	return strings.SplitN(string(bytes.TrimSpace(source)), "\n", maxSchemaLines)
}

func versionsPath(subject string) string { return client.Path("subjects", subject, "versions") }

func subjectPage(subject, version string) string {
	if subject == "" {
		return "/schemas"
	}
	return buildURL("/schema", "subject", subject, "version", version)
}

// subjects lists the subjects of the built-in schema registry.
func subjects(v *visit) error {
	v.Title = "Schemas"
	if v.Registry == nil {
		v.add("").Notice = &notice{
			Title: "The built-in schema registry is not enabled",
			Text: "It stores Avro, Protobuf and JSON schemas and works with Confluent's serializers. An external registry (`schema.registry.url`) " +
				"is used only to deserialize records. To enable the built-in one, set this property and restart the node:",
			Code: "schema.registry.listener=127.0.0.1:8081",
		}
		return nil
	}
	ctx := v.r.Context()
	v.Command = v.shell.schemaCommand("list")
	v.Curl = v.shell.curl(registryPrefix + "/subjects")
	v.add("").Form = &form{To: "/schemas", Button: "Apply", Fields: []field{
		{Name: "filter", Label: "Search", Kind: "search", Live: true, Class: "grow", Value: v.get("filter")},
	}}
	names, err := queryRegistry[[]string](ctx, v.Registry, "/subjects")
	if err != nil {
		return err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !v.matchesFilter(name) })
	t := &table{Head: head("Subject", "Format", "Compatibility", "Latest version#", "Schema ID#"), Empty: "No subjects found."}
	v.add("").Table = t
	for _, name := range currentPage(v, t, names) {
		label := cell{Text: exactName(name), To: subjectPage(name, "")}
		switch latest, err := queryRegistry[schemaVersion](ctx, v.Registry, versionsPath(name)+"/latest"); {
		case err == nil:
			t.addRow(label, latest.format(), compatibility(ctx, v.Registry, name), number(latest.Version), numeric(fmt.Sprint(latest.ID)))
		case errors.Is(err, kafkaproto.ErrBrokerNotAvailable): // every further subject would wait for the same timeout
			return err
		default: // just deleted, or an alias of an unreadable subject; its page shows the error
			t.addRow(label, orDash(""), orDash(""), orDash(""), orDash(""))
		}
	}
	may := v.allowed()
	if may.withAnyTopic("WRITE") {
		v.Action = link{"Register schema", "/schemas:new"}
	}
	if may.withCluster("ALTER_CONFIGS") {
		v.include(compatibilityForm("", compatibility(ctx, v.Registry, "").Text))
	}
	return nil
}

// configPath returns the path of a subject's settings, or of the global ones.
func configPath(subject string) string {
	return strings.TrimSuffix(client.Path("config", subject), "/")
}

func compatibility(ctx context.Context, registry http.Handler, subject string) cell {
	config, _ := queryRegistry[struct{ CompatibilityLevel string }](ctx, registry, configPath(subject)+"?defaultToGlobal=true")
	return orDash(config.CompatibilityLevel)
}

// subject shows a version of a subject, or its differences from another version.
func subject(v *visit) error {
	name := v.r.Form.Get("subject")
	if v.Registry == nil || name == "" {
		v.redirectTo = "/schemas"
		return nil
	}
	v.Title = exactName(name)
	v.Parent = link{"Schemas", "/schemas"}
	path := versionsPath(name) + client.Path(cmp.Or(v.get("version"), "latest"))
	ctx := v.r.Context()
	v.Curl = v.shell.curl(registryPrefix + path)
	shown, err := queryRegistry[schemaVersion](ctx, v.Registry, path)
	if err != nil {
		return err
	}
	versions, err := queryRegistry[[]int32](ctx, v.Registry, versionsPath(name))
	if err != nil {
		return err
	}
	v.Command = v.shell.schemaCommand("get", positional(name), fmt.Sprint("--version=", shown.Version))
	level := compatibility(ctx, v.Registry, name)
	v.Summary = []stat{{"Format", shown.format()}, {"Compatibility", level}, {"Versions", number(len(versions))}, {"Schema ID", text(fmt.Sprint(shown.ID))}}
	var choices []string
	for _, n := range slices.Backward(versions) {
		choices = append(choices, fmt.Sprint(n))
	}
	defer offerSchemaChanges(v, name, level.Text, choices)
	compare := cmp.Or(v.get("compare"), "none")
	v.add("").Form = &form{To: "/schema", Button: "Apply", Fields: []field{
		{Name: "subject", Kind: "hidden", Value: name},
		{Name: "version", Label: "Version", Kind: "choice", Value: fmt.Sprint(shown.Version), Choices: choices},
		{Name: "compare", Label: "Compare with", Kind: "choice", Value: compare, Choices: append([]string{"none"}, choices...)},
	}}
	source := &part{Heading: fmt.Sprintf("Version %d", shown.Version)}
	if i := slices.Index(versions, shown.Version); i > 0 {
		source.Choices = []choice{{link{"Schema", v.urlWith("compare", "")}, compare == "none"}, {link{"Diff", v.urlWith("compare", fmt.Sprint(versions[i-1]))}, compare != "none"}}
	}
	v.include(source)
	if compare == "none" {
		source.Code = strings.Join(shown.lines(), "\n")
		v.include(shown.referenceList())
		return nil
	}
	base, err := queryRegistry[schemaVersion](ctx, v.Registry, versionsPath(name)+client.Path(compare))
	if err != nil {
		return err
	}
	source.Heading = fmt.Sprintf("Changes from version %d to %d", base.Version, shown.Version)
	source.Diff = foldUnchanged(diffLines(base.lines(), shown.lines()))
	if base.Text == shown.Text {
		source.addLine("faint", link{"The schema text is identical.", ""})
	}
	v.include(base.referenceList(), shown.referenceList())
	return nil
}

func (s *schemaVersion) referenceList() *part {
	if len(s.References) == 0 {
		return nil
	}
	t := &table{Head: head("Name", "Subject", "Version#")}
	for _, r := range s.Source().References {
		t.addRow(text(r.Name), cell{Text: exactName(r.Subject), To: subjectPage(r.Subject, fmt.Sprint(r.Version))}, number(r.Version))
	}
	return &part{Heading: fmt.Sprintf("References of version %d", s.Version), Table: t}
}
