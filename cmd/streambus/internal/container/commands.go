package container

import (
	"cmp"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
)

// commandVariables hold shell commands. The output is the default of target, if there is one, and replaces _{NAME} in KAFKA_* variables.
var commandVariables = []struct{ name, target string }{
	{"HOSTNAME_COMMAND", ""},
	{"PORT_COMMAND", ""},
	{"RACK_COMMAND", "KAFKA_BROKER_RACK"},
	{"KAFKA_BROKER_ID_COMMAND", "KAFKA_BROKER_ID"},
	{"BROKER_ID_COMMAND", "KAFKA_BROKER_ID"},
	{"KAFKA_NODE_ID_COMMAND", "KAFKA_NODE_ID"},
	{"KAFKA_CONTROLLER_QUORUM_VOTERS_COMMAND", "KAFKA_CONTROLLER_QUORUM_VOTERS"},
}

// runCommands replaces each command by its output.
func (t *translation) runCommands() error {
	for _, c := range commandVariables {
		if t.env[c.name] == "" || t.env[c.target] != "" {
			continue
		}
		output, err := runShell(t.env[c.name], t.Sources.Environ)
		if err != nil {
			return fmt.Errorf("%s failed (%w): remove it and put the value in %s", c.name, err, cmp.Or(c.target, "KAFKA_ADVERTISED_LISTENERS"))
		}
		t.env[c.name] = output
		if c.target != "" {
			t.env[c.target] = output
		}
		for name, value := range t.env {
			if strings.HasPrefix(name, "KAFKA_") {
				t.env[name] = strings.ReplaceAll(value, "_{"+c.name+"}", output)
			}
		}
	}
	return nil
}

func runShell(script string, environ []string) (string, error) {
	var stderr strings.Builder
	command := exec.Command("bash", "-c", script)
	command.Env = environ
	command.Stderr = &stderr
	stdout, err := command.Output()
	output := strings.TrimSpace(string(stdout))
	if err == nil && output == "" {
		err = errors.New("no output")
	}
	if err != nil && stderr.Len() > 0 {
		err = fmt.Errorf("%w: %s", err, strings.TrimSpace(stderr.String()))
	}
	return output, err
}

// rejectInitScripts rejects hooks that expect to edit a generated server.properties, which does not exist here.
func (t *translation) rejectInitScripts() error {
	const advice = "initialization scripts are not supported: move it to the container's command, followed by exec /etc/kafka/docker/run"
	if t.env["CUSTOM_INIT_SCRIPT"] != "" {
		return errors.New("CUSTOM_INIT_SCRIPT: " + advice)
	}
	if scripts, _ := filepath.Glob(filepath.Join(t.layout.InitDir, "*.sh")); t.layout.InitDir != "" && len(scripts) > 0 {
		return errors.New(scripts[0] + ": " + advice)
	}
	return nil
}
