package main

import (
	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/telemetry/catalog"
)

func newTelemetry(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "telemetry",
		Short: "Print a Grafana dashboard or Prometheus alerting rules",
		Example: `  streambus telemetry dashboard > dashboard.json
  streambus telemetry alerts > /etc/prometheus/rules/streambus.yml`,
	}
	c.AddCommand(
		a.printed("dashboard", "Print a Grafana dashboard", "Prints a dashboard as JSON: in Grafana, choose Dashboards, New, Import.", catalog.Dashboard),
		a.printed("alerts", "Print Prometheus alerting rules",
			"Prints a rule file to list under rule_files in prometheus.yml. The scrape job must be named streambus. "+
				"With several clusters, give the targets of each its own value of the label cluster.",
			func() ([]byte, error) { return catalog.Rules(), nil }),
	)
	group(c)
	return c
}

// printed is a command that prints a text which is always the same.
func (a *app) printed(name, short, long string, text func() ([]byte, error)) *cobra.Command {
	return &cobra.Command{
		Use: name, Short: short, Long: long, Example: "  streambus telemetry " + name, Args: takes(0, 0), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(*cobra.Command, []string) error {
			out, err := text()
			if err == nil {
				_, err = a.out.Write(out)
			}
			return err
		},
	}
}
