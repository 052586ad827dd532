package ui

import (
	"strings"

	"github.com/streambus/streambus/admin/operations"
)

// problemBanner explains why a rule does not match what it appears to.
func problemBanner(problems operations.NameProblems) *banner {
	return &banner{warn, "Check the name", strings.Join(problems, ". ") + "."}
}

// warnOfNames puts the problems of a plan's names before its preview, and opens its editor. The plan can still be confirmed.
func (v *visit) warnOfNames(p *plan, problems operations.NameProblems) {
	if len(problems) == 0 {
		return
	}
	v.Parts = append([]*part{{Banner: problemBanner(problems)}}, v.Parts...)
	p.button += " anyway"
	p.additive = false
	if p.editor != nil {
		p.editor.Folded = false
	}
}

// withProblems marks the cell of a name, which then opens to show the problems.
func withProblems(c cell, problems operations.NameProblems) cell {
	if len(problems) > 0 {
		c.Class, c.Note, c.Detail = "long warn", "check the name", problemBanner(problems).Text
	}
	return c
}
