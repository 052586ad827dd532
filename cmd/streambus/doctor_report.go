package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/admin/operations/doctor"
)

// writeDoctorReport prints the findings by subject, then the brokers, then the numbers of problems and warnings.
func writeDoctorReport(w io.Writer, r *doctor.Report) error {
	subject := ""
	for _, f := range r.Findings {
		if f.Subject != subject {
			subject = f.Subject
			fmt.Fprintln(w, operations.EscapeControl(subject))
		}
		writeDoctorFinding(w, f)
	}
	if err := writeDoctorBrokers(w, r); err != nil {
		return err
	}
	_, err := fmt.Fprintf(w, "\n%s\n", doctorSummary(r))
	return err
}

func writeDoctorFinding(w io.Writer, f doctor.Finding) {
	fmt.Fprintf(w, "  %-8s %s\n", f.Severity, operations.EscapeControl(f.What))
	for _, part := range [][2]string{{"why", f.Why}, {"do", f.Do}} {
		if part[1] != "" {
			fmt.Fprintf(w, "           %s: %s\n", part[0], operations.EscapeControl(part[1]))
		}
	}
}

func writeDoctorBrokers(w io.Writer, r *doctor.Report) error {
	if len(r.Brokers) == 0 {
		return nil
	}
	fmt.Fprintln(w)
	t := cli.NewTableWriter(w, "BOOTSTRAP", "BROKER", "ADVERTISED", "RESOLVES TO", "ANSWERS")
	for _, b := range r.Brokers {
		addresses := strings.Join(b.Addresses, ",")
		if addresses == "" {
			addresses = "-"
		}
		t.Row(b.Bootstrap, b.Broker, operations.EscapeControl(b.Advertised), addresses, b.Answers)
	}
	return t.Flush()
}

func doctorSummary(r *doctor.Report) string {
	if r.Problems == 0 && r.Warnings == 0 {
		return "no problems"
	}
	return operations.FormatCount(r.Problems, "problem") + ", " + operations.FormatCount(r.Warnings, "warning")
}
