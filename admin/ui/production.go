package ui

import (
	"slices"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/internal/health/production"
)

func productionReadiness(v *visit) error {
	v.diagnostics("Production readiness")
	v.Command = command(append([]string{"doctor", "--production"}, when(v.shell.bootstrap != "", "-b", v.shell.bootstrap)...)...)
	v.Curl = v.shell.curl("/v1/production-readiness")
	report, err := invoke[*v1.CheckProductionResponse](v, v1.ProductionServiceCheckProductionProcedure, &v1.CheckProductionRequest{})
	if err != nil {
		return err
	}
	list := v.add("")
	list.Banner = &banner{neutral, "Readiness unknown", report.Summary}
	if report.Ready {
		list.Banner = &banner{good, "Ready for production", report.Summary}
	}
	for _, c := range report.Checks {
		if c.Status == production.Failed {
			list.Banner = &banner{bad, "Not ready for production", report.Summary}
		}
		list.Findings = append(list.Findings, productionFinding(c))
	}
	order := []tone{bad, neutral, good}
	slices.SortStableFunc(list.Findings, func(a, b finding) int { return slices.Index(order, a.Tone) - slices.Index(order, b.Tone) })
	return nil
}

func productionFinding(c *v1.ProductionCheck) finding {
	var details []line
	for _, reason := range c.Unchecked {
		details = append(details, line{"warn", []link{{"Not checked: " + reason, ""}}})
	}
	for _, text := range c.Findings {
		details = append(details, line{"bad", []link{{text, ""}}})
	}
	visible := min(len(details), visibleObjects)
	f := finding{
		Tone: toneOf(c.Status), Severity: capitalized(production.Label(c.Status)), Check: c.Name, Summary: c.Title,
		Requirement: prose(c.Requirement), Why: prose(c.Why),
		Objects: details[:visible], Folded: details[visible:], Unlisted: int(c.Unlisted), Count: len(details) + int(c.Unlisted),
	}
	if c.Status == production.Failed {
		f.NextStep = prose(c.Fix + " See `docs/" + c.Manual + "`.")
	}
	return f
}
