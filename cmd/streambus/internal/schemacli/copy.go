package schemacli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/internal/schema/client"
)

// CopySummary counts what Copy changed, or would change.
type CopySummary struct {
	Copied   int    `json:"copied"`   // versions
	Present  int    `json:"present"`  // versions that the destination already had
	Deleted  int    `json:"deleted"`  // versions that were soft-deleted, as at the source
	Settings int    `json:"settings"` // configs and modes
	Mode     string `json:"mode"`     // the destination's global mode, before and after
	DryRun   bool   `json:"dryRun"`

	Warnings []string `json:"warnings,omitempty"`
}

// WriteTable implements cli.Printable.
func (s CopySummary) WriteTable(w io.Writer) error {
	t := cli.NewTableWriter(w, "COPIED", "ALREADY PRESENT", "SOFT-DELETED", "SETTINGS", "MODE", "DRY RUN")
	t.Row(s.Copied, s.Present, s.Deleted, s.Settings, s.Mode, s.DryRun)
	if err := t.Flush(); err != nil {
		return err
	}
	note := "Aliases and other settings of subjects without versions cannot be listed and are not copied. Set them with schema config."
	if s.Mode == "IMPORT" {
		note += "\nThe destination is still in IMPORT mode. To accept new schemas, run streambus schema mode --set READWRITE."
	}
	for _, warning := range s.Warnings {
		note += "\nWarning: " + warning
	}
	_, err := fmt.Fprintln(w, note)
	return err
}

// Copy copies all versions with their ids, and the settings except the global mode. It looks for conflicts and parses the schemas
// before it writes. Running it again continues an interrupted copy.
func Copy(ctx context.Context, from, to *client.Client, dryRun bool) (CopySummary, error) {
	source, err := readSnapshot(ctx, from)
	if err == nil && len(source.versions) == 0 {
		err = errors.New("it has no subjects that this user may read")
	}
	if err == nil {
		err = source.checkNoneHidden(ctx, from)
	}
	if err != nil {
		return CopySummary{}, fmt.Errorf("read the source: %w", err)
	}
	destination, err := readSnapshot(ctx, to)
	if err != nil {
		return CopySummary{}, fmt.Errorf("read the destination: %w", err)
	}
	mode, _ := destination.settings[globalMode]["mode"].(string)
	if mode != "READWRITE" && mode != "IMPORT" {
		return CopySummary{}, fmt.Errorf("the destination's mode is %q: copying needs READWRITE or IMPORT", mode)
	}
	p, err := planCopy(ctx, source, destination)
	var warnings []string
	if err == nil {
		warnings, err = p.parseImports(ctx)
	}
	if err != nil {
		return CopySummary{}, fmt.Errorf("nothing was copied: %w", err)
	}
	summary := CopySummary{
		Copied: len(p.imports), Present: len(source.versions) - len(p.imports), Deleted: len(p.deletes), Settings: len(p.settings),
		Mode: mode, DryRun: dryRun, Warnings: warnings,
	}
	if dryRun {
		return summary, nil
	}
	if err := p.apply(ctx, to, mode); err != nil {
		return summary, fmt.Errorf("the copy is incomplete: %w", err)
	}
	return summary, p.verifyGUIDs()
}

func (p *copyPlan) apply(ctx context.Context, to *client.Client, mode string) error {
	reserved := placeholders(p.source, p.destination)
	if imports := slices.Concat(p.imports, reserved); len(imports) > 0 {
		// IMPORT is global, so that no client takes an id that is still to be copied.
		if err := Mode.put(ctx, to, "", Fields{"mode": "IMPORT"}, true); err != nil {
			return fmt.Errorf("enter IMPORT mode: %w", err)
		}
		for _, s := range imports {
			if err := p.importVersion(ctx, to, s); err != nil {
				return fmt.Errorf("%w; the destination stays in IMPORT mode to keep the remaining ids free: "+
					"repeat the copy, then run streambus schema mode --set READWRITE", err)
			}
		}
		if err := Mode.put(context.WithoutCancel(ctx), to, "", Fields{"mode": mode}, true); err != nil {
			return fmt.Errorf("restore the mode with streambus schema mode --set %s: %w", mode, err)
		}
	}
	if err := deletePlaceholders(ctx, to, reserved); err != nil {
		return err
	}
	for _, s := range slices.Backward(p.deletes) { // referrers first
		if _, err := Delete(ctx, to, s.Subject, fmt.Sprint(s.Version), false); err != nil {
			return fmt.Errorf("soft-delete %s: %w", keyOf(s), err)
		}
	}
	for _, key := range p.settings {
		if err := key.setting.put(ctx, to, key.subject, p.source.settings[key], true); err != nil {
			return fmt.Errorf("set %s: %w", key.setting.path(key.subject), err)
		}
	}
	return nil
}

func (p *copyPlan) importVersion(ctx context.Context, to *client.Client, s *client.Schema) error {
	request := client.Schema{Version: s.Version, ID: s.ID, Type: s.Type, References: s.References, Metadata: s.Metadata, RuleSet: s.RuleSet, Text: s.Text}
	imported := &client.Schema{}
	if err := to.Do(ctx, http.MethodPost, client.Path("subjects", s.Subject, "versions"), request, imported); err != nil {
		return fmt.Errorf("import %s: %w", keyOf(s), err)
	}
	if imported.ID != s.ID {
		return fmt.Errorf("import %s: the destination assigned id %d instead of %d", keyOf(s), imported.ID, s.ID)
	}
	p.destination.byKey[keyOf(s)] = imported
	return nil
}

func (p *copyPlan) verifyGUIDs() error {
	var changed []versionKey
	for _, s := range p.source.versions {
		if guid := p.destination.byKey[keyOf(s)].GUID; guid != "" && s.GUID != "" && guid != s.GUID {
			changed = append(changed, keyOf(s))
		}
	}
	if len(changed) == 0 {
		return nil
	}
	return fmt.Errorf("all ids were copied, but %d versions have another GUID at the destination, first %s: records with their GUIDs in headers cannot be decoded",
		len(changed), changed[0])
}
