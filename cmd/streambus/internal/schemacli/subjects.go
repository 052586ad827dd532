// Package schemacli implements `streambus schema` and the schema options of produce and consume. It speaks only the REST API of
// Confluent's Schema Registry, so everything but adopt and release works with other registries too. cmd/streambus has the flags.
// Read subjects.go first; copy.go migrates a registry.
package schemacli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/schema/client"
)

// listAll reads every page of a list, because a registry may cut one short. It stops at a page with nothing new, which also covers
// registries that ignore the offset.
func listAll[T string | int32](ctx context.Context, c *client.Client, path string, deleted bool) ([]T, error) {
	seen := map[T]bool{}
	for {
		offset := len(seen)
		var page []T
		if err := c.Get(ctx, fmt.Sprintf("%s?deleted=%t&offset=%d", path, deleted, offset), &page); err != nil {
			return nil, err
		}
		for _, item := range page {
			seen[item] = true
		}
		if len(seen) == offset {
			return slices.Sorted(maps.Keys(seen)), nil
		}
	}
}

// Subjects is a list of subject names.
type Subjects []string

// WriteTable implements cli.Printable.
func (list Subjects) WriteTable(w io.Writer) error {
	t := cli.NewTableWriter(w, "SUBJECT")
	for _, subject := range list {
		t.Row(subject)
	}
	return t.Flush()
}

// ListSubjects returns the subjects of all contexts.
func ListSubjects(ctx context.Context, c *client.Client, deleted bool) (Subjects, error) {
	list, err := listAll[string](ctx, c, "/subjects", deleted)
	return append(Subjects{}, list...), err
}

// Versions is a list of schemas.
type Versions []*client.Schema

// WriteTable implements cli.Printable.
func (list Versions) WriteTable(w io.Writer) error {
	t := cli.NewTableWriter(w, "SUBJECT", "VERSION", "ID", "TYPE", "DELETED")
	for _, s := range list {
		t.Row(s.Subject, s.Version, s.ID, s.Type, s.Deleted)
	}
	return t.Flush()
}

// ListVersions returns the versions of a subject, oldest first.
func ListVersions(ctx context.Context, c *client.Client, subject string, deleted bool) (Versions, error) {
	path := client.Path("subjects", subject, "versions")
	numbers, err := listAll[int32](ctx, c, path, deleted)
	if err != nil {
		return nil, err
	}
	live := numbers
	if deleted { // not every registry marks deleted versions
		if live, err = listAll[int32](ctx, c, path, false); err != nil && client.Status(err) != http.StatusNotFound {
			return nil, err
		}
	}
	list := make(Versions, len(numbers))
	for i, number := range numbers {
		if list[i], err = c.Version(ctx, subject, fmt.Sprint(number), deleted); err != nil {
			return nil, err
		}
		_, isLive := slices.BinarySearch(live, number)
		list[i].Deleted = !isLive
	}
	return list, nil
}

// Text prints a schema's text in place of a table.
type Text struct{ *client.Schema }

// WriteTable implements cli.Printable. It escapes control characters only for a terminal, so that redirected output can be registered.
func (s Text) WriteTable(w io.Writer) error {
	lines := strings.Split(strings.TrimSuffix(s.Text, "\n"), "\n")
	if cli.IsTerminal(w) {
		for i, line := range lines {
			lines[i] = operations.EscapeControl(strings.ReplaceAll(strings.TrimSuffix(line, "\r"), "\t", "  "))
		}
	}
	_, err := fmt.Fprintln(w, strings.Join(lines, "\n"))
	return err
}

// CheckSubjectName rejects a name that has operations.NameProblems, unless the subject exists.
func CheckSubjectName(ctx context.Context, c *client.Client, subject string) error {
	problem := operations.SubjectProblems(subject).Err()
	if problem == nil {
		return nil
	}
	_, err := c.Version(ctx, subject, "latest", false)
	if client.Status(err) == http.StatusNotFound {
		return problem
	}
	return err
}

// Registration says where a schema is registered.
type Registration struct {
	Subject string `json:"subject"`
	Version int32  `json:"version"`
	ID      uint32 `json:"id"`
}

// WriteTable implements cli.Printable.
func (r Registration) WriteTable(w io.Writer) error {
	t := cli.NewTableWriter(w, "SUBJECT", "VERSION", "ID")
	t.Row(r.Subject, r.Version, r.ID)
	return t.Flush()
}

// Register adds a version, or finds the one that has the schema.
func Register(ctx context.Context, c *client.Client, subject string, s *client.Schema, normalize bool) (Registration, error) {
	r := Registration{Subject: subject}
	query := fmt.Sprint("?normalize=", normalize)
	err := c.Do(ctx, http.MethodPost, client.Path("subjects", subject, "versions")+query, s, &r)
	if err == nil && r.Version == 0 { // older registries answer with the id alone
		err = c.Do(ctx, http.MethodPost, client.Path("subjects", subject)+query, s, &r)
	}
	if err == nil && r.ID == 0 {
		err = client.ErrInvalidResponse
	}
	return r, err
}

// Verdict is the result of a compatibility check.
type Verdict struct {
	Compatible bool     `json:"compatible"`
	Messages   []string `json:"messages"`
}

// WriteTable implements cli.Printable.
func (v Verdict) WriteTable(w io.Writer) error {
	t := cli.NewTableWriter(w)
	if v.Compatible {
		t.Row("compatible")
	} else {
		t.Row("incompatible")
	}
	for _, message := range v.Messages {
		t.Row("  " + message)
	}
	return t.Flush()
}

// Check compares a schema with one version or, if version is empty, with those that the subject's level requires.
func Check(ctx context.Context, c *client.Client, subject, version string, s *client.Schema, normalize bool) (Verdict, error) {
	path := strings.TrimSuffix(client.Path("compatibility", "subjects", subject, "versions", version), "/")
	var response struct {
		Compatible bool `json:"is_compatible"`
		Messages   []string
	}
	err := c.Do(ctx, http.MethodPost, fmt.Sprint(path, "?verbose=true&normalize=", normalize), s, &response)
	return Verdict{response.Compatible, append([]string{}, response.Messages...)}, err
}

// Deletion lists deleted versions.
type Deletion struct {
	Subject   string  `json:"subject"`
	Versions  []int32 `json:"versions"`
	Permanent bool    `json:"permanent"`
}

// WriteTable implements cli.Printable.
func (d Deletion) WriteTable(w io.Writer) error {
	t := cli.NewTableWriter(w, "SUBJECT", "DELETED VERSION", "PERMANENT")
	for _, version := range d.Versions {
		t.Row(d.Subject, version, d.Permanent)
	}
	return t.Flush()
}

// Delete deletes one version or, if version is empty, the subject.
func Delete(ctx context.Context, c *client.Client, subject, version string, permanent bool) (d Deletion, err error) {
	d = Deletion{Subject: subject, Versions: make([]int32, 1), Permanent: permanent}
	query := fmt.Sprint("?permanent=", permanent)
	switch {
	case version == "":
		err = c.Do(ctx, http.MethodDelete, client.Path("subjects", subject)+query, nil, &d.Versions)
	case version == "latest" && permanent:
		err = &operations.UsageError{Err: errors.New("--permanent needs a version number, not latest")}
	default:
		err = c.Do(ctx, http.MethodDelete, client.Path("subjects", subject, "versions", version)+query, nil, &d.Versions[0])
	}
	return d, err
}
