package config

import "testing"

func TestDeliveryDelayImpliesAppendTime(t *testing.T) {
	c := load(t, Sources{File: "log.message.timestamp.type=CreateTime\n"})
	for _, row := range []struct {
		set      map[string]string
		want     string
		source   Source
		rejected bool
	}{
		{set: map[string]string{DeliveryDelayKey: "1"}, want: LogAppendTime, source: SourceDefault},
		{set: map[string]string{DeliveryDelayKey: "0"}, want: CreateTime, source: SourceStatic},
		{set: map[string]string{DeliveryDelayKey: "1", timestampTypeKey: LogAppendTime}, want: LogAppendTime, source: SourceTopic},
		{set: map[string]string{DeliveryDelayKey: "1", timestampTypeKey: CreateTime}, want: CreateTime, source: SourceTopic, rejected: true},
	} {
		topic, err := c.Topic(row.set)
		if err != nil || topic.TimestampType != row.want {
			t.Errorf("%v: type %s, %v", row.set, topic.TimestampType, err)
		}
		if err := CheckDeliveryDelay(DeliveryDelay(row.set), &topic); (err != nil) != row.rejected {
			t.Errorf("%v: %v", row.set, err)
		}
		if d := c.DescribeTopic(row.set, timestampTypeKey)[0]; *d.Value != row.want || d.Source != row.source {
			t.Errorf("%v: described as %s", row.set, shown(d))
		}
		for _, e := range c.TopicEntries(row.set) {
			if e.Key.Name == timestampTypeKey && e.Value != row.want {
				t.Errorf("%v: entry %s", row.set, e.Value)
			}
		}
	}
}
