package ui

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/streambus/streambus/admin/internal/plans"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/internal/schema/formats"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	maxEditedSchema = 256 << 10
	maxInlineSchema = 8 << 10 // a footer command reads a larger one from a file
)

func beginSchemaChange(v *visit, title string) (subject string) {
	v.Title = title
	v.Parent = link{"Schemas", "/schemas"}
	return v.r.Form.Get("subject")
}

func schemaForm(subject, format, text, references string) *form {
	return &form{To: "/schemas", Post: true, Button: "Check compatibility…", Fields: []field{
		{Name: "subject", Label: "Subject", Class: "grow", Value: subject, Hint: "e.g. orders-value", Required: true},
		{Name: "type", Label: "Format", Kind: "choice", Value: format, Choices: []string{string(client.Avro), string(client.Protobuf), string(client.JSON)}},
		{Name: "schema", Label: "Schema", Kind: "area", Class: "tall", Value: text},
		{Name: "references", Label: "References (one per line)", Kind: "area", Value: references, Hint: "NAME=SUBJECT:VERSION"},
	}}
}

// latestVersion returns version 0 for a subject that does not exist.
func latestVersion(ctx context.Context, registry http.Handler, subject string) (schemaVersion, error) {
	latest, err := queryRegistry[schemaVersion](ctx, registry, versionsPath(subject)+"/latest")
	if errors.Is(err, kafkaproto.ErrResourceNotFound) {
		return schemaVersion{}, nil
	}
	return latest, err
}

// newSchema shows the editor, with the latest version of the subject if it has one.
func newSchema(v *visit) (err error) {
	subject := beginSchemaChange(v, "Register schema")
	if v.Registry == nil {
		return errNoRegistry
	}
	var latest schemaVersion
	if subject != "" {
		if latest, err = latestVersion(v.r.Context(), v.Registry, subject); err != nil {
			return err
		}
	}
	v.add("").Form = schemaForm(subject, string(latest.Type), strings.Join(latest.lines(), "\n"), strings.Join(latest.referenceLines(), "\n"))
	return nil
}

func (s *schemaVersion) referenceLines() (lines []string) {
	for _, r := range s.References {
		lines = append(lines, fmt.Sprintf("%s=%s:%d", r.Name, r.Subject, r.Version))
	}
	return lines
}

func postedSchema(posted url.Values) (s schemaVersion, err error) {
	s.Text = strings.ReplaceAll(strings.TrimSpace(posted.Get("schema")), "\r\n", "\n")
	if strings.TrimSpace(posted.Get("subject")) == "" || s.Text == "" {
		return s, invalid("enter a subject and a schema")
	}
	if s.Type, err = client.ParseType(strings.TrimSpace(posted.Get("type"))); err != nil {
		return s, invalid("%v", err)
	}
	for line := range strings.Lines(strings.TrimSpace(posted.Get("references"))) {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		name, target, _ := strings.Cut(line, "=")
		colon := strings.LastIndexByte(target, ':')
		version, err := strconv.ParseInt(target[colon+1:], 10, 32)
		if name == "" || colon < 1 || err != nil {
			return s, invalid("references: %.60q is not NAME=SUBJECT:VERSION", line)
		}
		s.References = append(s.References, formats.Reference{Name: name, Subject: target[:colon], Version: int32(version)})
	}
	return s, nil
}

// registerSchema checks a schema, and plans to register it. The editor keeps its input after any error.
func registerSchema(v *visit) (p *plan, err error) {
	subject := beginSchemaChange(v, "Register schema")
	editor := &part{Heading: "Edit", Form: schemaForm(subject, v.get("type"), v.get("schema"), v.get("references"))}
	schema, err := postedSchema(v.r.Form)
	if err == nil {
		p, err = checkSchema(v, subject, &schema)
	}
	if p == nil {
		v.include(editor)
		return nil, err
	}
	editor.Folded = v.pinned == nil
	p.editor = editor
	return p, nil
}

func checkSchema(v *visit, subject string, schema *schemaVersion) (*plan, error) {
	ctx := v.r.Context()
	path := "/compatibility" + versionsPath(subject) + "?verbose=true"
	verdict, err := callRegistry[struct {
		Compatible bool `json:"is_compatible"`
		Messages   []string
	}](ctx, v.Registry, http.MethodPost, path, schema)
	if err != nil {
		return nil, err
	}
	latest, err := latestVersion(v.r.Context(), v.Registry, subject)
	if err != nil {
		return nil, err
	}
	may := subjectRights(v, cmp.Or(latest.Subject, subject))
	var planned schemaVersion
	var rejection error
	if may("WRITE") {
		planned, rejection = callRegistry[schemaVersion](plans.WithDryRun(ctx), v.Registry, http.MethodPost, versionsPath(subject), schema)
	}
	if verdict.Compatible && rejection != nil && !denied(rejection) {
		return nil, rejection
	}
	result := v.add("")
	if planned.Version > 0 && planned.Version <= latest.Version {
		result.Banner = &banner{warn, "Already registered", fmt.Sprintf("This is version %d of %s. Registering it again would change nothing, and version %d would remain the latest.",
			planned.Version, exactName(subject), latest.Version)}
		return nil, nil
	}
	result.Banner = &banner{good, "Compatible", "Checked against " + exactName(subject) + " at level " + compatibility(ctx, v.Registry, subject).Text + "."}
	if latest.Version == 0 {
		result.Banner = &banner{good, "Valid", "This will be the first version of " + exactName(subject) + "."}
		result.Code = strings.Join(schema.lines(), "\n")
	} else {
		v.add(fmt.Sprintf("Changes from version %d", latest.Version)).Diff = foldUnchanged(diffLines(
			append(latest.lines(), latest.referenceLines()...), append(schema.lines(), schema.referenceLines()...)))
	}
	if !verdict.Compatible {
		result.Banner.Tone = bad
		result.Banner.Title = "Incompatible"
		for _, message := range verdict.Messages {
			if !strings.HasPrefix(message, "{oldSchema:") { // the diff shows it
				result.addLine("", link{shortened(message, longValue), ""})
			}
		}
		v.Command, v.Curl = v.shell.schemaFooter("check", subject, path, schema)
		return nil, nil
	}
	v.Command, v.Curl = v.shell.schemaFooter("register", subject, versionsPath(subject), schema)
	p := &plan{
		button: "Register schema", additive: true, denied: !may("WRITE") || rejection != nil, depends: dependencies{}.on("the latest version", latest.Version, latest.Text),
		apply: func(ctx context.Context) error {
			registered, err := callRegistry[schemaVersion](ctx, v.Registry, http.MethodPost, versionsPath(subject), schema)
			v.outcome.Next = subjectPage(subject, fmt.Sprint(registered.Version))
			v.outcome.Done = fmt.Sprintf("Version %d of %s registered", registered.Version, exactName(subject))
			return err
		},
	}
	if latest.Version == 0 {
		v.warnOfNames(p, operations.SubjectProblems(subject))
	}
	return p, nil
}

func (s shell) schemaFooter(verb, subject, path string, schema *schemaVersion) (line, curl string) {
	options := flags("--type", strings.ToLower(string(schema.Type)))
	for _, reference := range schema.referenceLines() {
		options = append(options, "--reference="+reference)
	}
	sent := schema.Schema
	var compact bytes.Buffer
	if json.Compact(&compact, []byte(sent.Text)) == nil {
		sent.Text = compact.String()
	}
	file := "FILE"
	if len(sent.Text) <= maxInlineSchema {
		file = "-"
		line = "printf %s " + quoted(sent.Text) + " | "
		curl = s.registryCurl(http.MethodPost, path, sent)
	}
	line += s.schemaCommand(append([]string{verb, positional(subject), positional(file)}, options...)...)
	return line, curl
}
