package ui

import (
	"errors"
	"fmt"
	"strings"

	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/kafkaproto"
)

// topicSchema shows the latest value and key schemas of a topic under TopicNameStrategy.
func topicSchema(v *visit) error {
	topic := v.topic()
	if _, err := v.describeTopic(topic); err != nil {
		return err
	}
	mayRegister := v.allowed(topic).with(topic, "WRITE")
	for _, of := range []client.Part{client.Value, client.Key} {
		name := of.Subject(topic)
		path := versionsPath(name) + "/latest"
		latest, err := queryRegistry[schemaVersion](v.r.Context(), v.Registry, path)
		if err != nil && !errors.Is(err, kafkaproto.ErrResourceNotFound) {
			return err
		}
		p := v.add(capitalized(string(of)) + " schema")
		action := link{"Register schema", buildURL("/schemas:new", "subject", name)}
		if err != nil {
			p.addLine("empty", link{"The subject " + name + " does not exist. Subjects of other naming strategies are under ", ""}, link{"Schemas", "/schemas"}, link{".", ""})
		} else {
			action.Text = "New version"
			p.addLine("faint", link{name, subjectPage(name, "")}, link{fmt.Sprintf(" · %s · version %d · schema ID %d · compatibility %s",
				latest.format().Text, latest.Version, latest.ID, compatibility(v.r.Context(), v.Registry, name).Text), ""})
			p.Code = strings.Join(latest.lines(), "\n")
			if v.Command == "" {
				v.Command = v.shell.schemaCommand("get", positional(name))
				v.Curl = v.shell.curl(registryPrefix + path)
			}
		}
		if mayRegister {
			p.Choices = []choice{{link: action}}
		}
	}
	return nil
}
