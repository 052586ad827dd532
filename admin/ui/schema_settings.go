package ui

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/streambus/streambus/internal/schema/client"
)

var compatibilityLevels = []string{"BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE"}

const (
	inheritLevel = "inherit"
	allVersions  = "all"
)

// topicOfSubject returns the topic whose ACLs apply to a subject.
func topicOfSubject(subject string) string {
	if topic, ok := strings.CutSuffix(subject, "-key"); ok {
		return cmp.Or(topic, subject)
	}
	return cmp.Or(strings.TrimSuffix(subject, "-value"), subject)
}

// subjectRights reports which actions to offer. Metadata has no operations for a topic that does not exist, so the user's rights on any
// topic stand in for them.
func subjectRights(v *visit, subject string) func(operation string) bool {
	topic := topicOfSubject(subject)
	may := v.allowed(topic)
	if len(may.topics[topic]) == 0 {
		return may.withAnyTopic
	}
	return func(operation string) bool { return may.with(topic, operation) }
}

// offerSchemaChanges adds the actions that the user may take on a subject. Every reader may check a schema.
func offerSchemaChanges(v *visit, subject, level string, versions []string) {
	may := subjectRights(v, subject)
	v.Action = link{"Check a schema", buildURL("/schemas:new", "subject", subject)}
	if may("WRITE") {
		v.Action.Text = "New version"
	}
	if may("ALTER_CONFIGS") {
		v.include(compatibilityForm(subject, level))
	}
	if may("DELETE") {
		v.include(&part{Heading: "Delete versions", Folded: true, Form: &form{To: "/schema:delete", Post: true, Danger: true, Button: "Delete…", Fields: []field{
			{Name: "subject", Kind: "hidden", Value: subject},
			{Name: "version", Label: "Version to delete", Kind: "choice", Value: v.get("version"), Choices: append(slices.Clone(versions), allVersions)},
		}}})
	}
}

// compatibilityForm changes the level of a subject, or the global one.
func compatibilityForm(subject, level string) *part {
	heading := "Change global compatibility"
	target := field{Name: "global", Kind: "hidden", Value: "true"}
	levels := slices.Clone(compatibilityLevels)
	if subject != "" {
		heading = "Change compatibility"
		target = field{Name: "subject", Kind: "hidden", Value: subject}
		levels = append(levels, inheritLevel)
	}
	return &part{Heading: heading, Folded: true, Form: &form{To: "/schema:config", Post: true, Button: "Change…", Fields: []field{
		target, {Name: "level", Label: "Compatibility level", Kind: "choice", Value: level, Choices: levels},
	}}}
}

// configureSchema plans a change of the compatibility level.
func configureSchema(v *visit) (*plan, error) {
	subject := beginSchemaChange(v, "Change compatibility")
	level := v.get("level")
	inherit := level == inheritLevel && subject != ""
	switch {
	case (subject == "") != (v.get("global") == "true"):
		return nil, invalid("select either a subject or the global setting")
	case !inherit && !slices.Contains(compatibilityLevels, level):
		return nil, invalid("unknown compatibility level %.40q", level)
	}
	method, flag := http.MethodPut, "--compatibility="+level
	var body any = map[string]string{"compatibility": level}
	effect := "The level applies to new versions. Existing ones are not checked again."
	if inherit {
		method = http.MethodDelete
		flag = "--reset"
		body = nil
		effect = "All settings of the subject will be removed, so that the inherited ones apply."
	}
	current := compatibility(v.r.Context(), v.Registry, subject)
	p, err := v.withRegistryCall(&plan{
		button: "Apply change", depends: dependencies{}.on("the current level", current.Text), next: subjectPage(subject, ""),
		done: "Compatibility of " + cmp.Or(subject, "the registry") + " set to " + level,
	}, method, configPath(subject), body)
	if err != nil {
		return nil, err
	}
	preview := v.add("")
	preview.addLine("", link{effect, ""})
	preview.Table = &table{Head: head("Subject", "Current level", "New level")}
	preview.Table.addRow(text(cmp.Or(exactName(subject), "All without a level of their own")), current, text(level))
	v.Command = v.shell.schemaCommand(append([]string{"config", flag}, when(subject != "", positional(subject))...)...)
	v.Curl = v.shell.registryCurl(method, configPath(subject), body)
	return p, nil
}

// deleteSchema plans the soft deletion of a version or a subject.
func deleteSchema(v *visit) (*plan, error) {
	subject := beginSchemaChange(v, "Delete schema")
	if subject == "" {
		return nil, invalid("the subject is empty")
	}
	ctx := v.r.Context()
	versions, err := queryRegistry[[]int32](ctx, v.Registry, versionsPath(subject))
	if err != nil || len(versions) == 0 {
		return nil, err
	}
	path := client.Path("subjects", subject)
	words := []string{"delete", positional(subject)}
	deleted := versions
	if version := v.get("version"); version != allVersions {
		i := slices.IndexFunc(versions, func(n int32) bool { return fmt.Sprint(n) == version })
		if i < 0 {
			return nil, invalid("the subject has no version %.20q", version)
		}
		deleted = versions[i : i+1]
		path += client.Path("versions", version)
		words = append(words, "--version="+version)
	}
	// Version numbers start again after a permanent deletion.
	newest, err := queryRegistry[schemaVersion](ctx, v.Registry, versionsPath(subject)+client.Path(fmt.Sprint(slices.Max(deleted))))
	if err != nil {
		return nil, err
	}
	next := "/schemas"
	if len(deleted) < len(versions) {
		next = subjectPage(subject, "")
	}
	p, err := v.withRegistryCall(&plan{
		button: "Delete " + plural(len(deleted), "version"), depends: dependencies{}.on("the subject's versions", deleted, newest.Text), next: next,
		done: fmt.Sprintf("%s (%s) of %s deleted", plural(len(deleted), "version"), shortened(ids(deleted), shortValue), subject),
	}, http.MethodDelete, path, nil)
	if err != nil {
		return nil, err
	}
	preview := v.add("")
	preview.addLine("", link{fmt.Sprintf("These versions of %s will be soft-deleted: %s.", exactName(subject), ids(deleted)), ""})
	preview.addLine("faint", link{"Consumers can still read existing records. Producers that look up these versions will fail, unless they register them again.", ""})
	v.Command = v.shell.schemaCommand(words...)
	v.Curl = v.shell.registryCurl(http.MethodDelete, path, nil)
	return p, nil
}
