package state

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/streambus/streambus/internal/schema/formats"
)

// Replay applies a record without keeping its bytes. An error says why the record was skipped; the image remains usable.
func (m *Image) Replay(offset int64, r Record) error {
	err := m.replay(offset, r)
	if err != nil {
		m.skipped++
	}
	return err
}

func (m *Image) replay(offset int64, r Record) error {
	key, ok := decodePlainKey(r.Key)
	if !ok {
		if err := json.Unmarshal(r.Key, &key); err != nil {
			return fmt.Errorf("invalid key: %w", err)
		}
	}
	key.Subject = DefaultContext.Qualify(string(key.Subject))
	if key.Seq != nil && *key.Seq != offset && r.Value != nil {
		_ = m.replayHighestID(key.Subject.Context(), r) // if the topic was copied with other offsets, the id is in use
		return fmt.Errorf("the key's seq is %d, which is not its offset", *key.Seq)
	}
	switch key.Type {
	case schemaKey:
		return m.replaySchema(key, r)
	case configKey, modeKey:
		return m.settings.replay(key, r)
	case deleteSubjectKey:
		return m.replayDeleteSubject(key.Subject, r)
	case clearSubjectKey:
		for _, v := range slices.Collect(m.index.inScope(key.Subject)) {
			if v.Deleted && r.Value != nil {
				m.index.remove(v)
				m.cleared = true
			}
		}
	case contextKey:
		c := ParseContext(string(key.Context))
		if known, _ := m.contexts.Delete(c); r.Value != nil {
			m.contexts.Set(c, withForeignKey(known, r.Key, c.key()))
		}
	case noopKey:
		if key.HighestIDOf != "" && r.Value != nil {
			return m.replayHighestID(key.HighestIDOf, r)
		}
	default:
		return fmt.Errorf("unsupported key type %.40q", key.Type)
	}
	return nil
}

func (m *Image) replayHighestID(c Context, r Record) error {
	var value highestIDValue
	err := json.Unmarshal(r.Value, &value)
	m.reserveID(c, value.ID)
	return err
}

func (m *Image) replaySchema(key recordKey, r Record) error {
	old := m.index.version(key.Subject, key.Version)
	if r.Value == nil {
		if old != nil {
			m.index.remove(old)
		}
		return nil
	}
	v, err := decodeVersion(key, r.Value)
	if err != nil {
		_ = m.replayHighestID(key.Subject.Context(), r) // records may carry the id, so it must not get another schema
		return err
	}
	if old != nil {
		m.index.remove(old)
		v.foreignKeys = old.foreignKeys
	}
	v.foreignKeys = withForeignKey(v.foreignKeys, r.Key, v.key())
	if holder := first(m.index.withID(v.Context, v.ID)); holder != nil {
		if !holder.equal(&v.Content) {
			err = fmt.Errorf("id %d already has another schema, which is kept", v.ID)
			v.extra = nil
			v.conflicting = true
		}
		v.Schema = holder.Schema
	}
	m.index.add(v)
	m.reserveID(v.Context, v.ID)
	if _, known := m.contexts.Get(v.Context); !known {
		m.contexts.Set(v.Context, nil)
	}
	return err
}

func decodeVersion(key recordKey, data []byte) (*Version, error) {
	value, extra, err := decodeSchemaValue(data)
	if err != nil {
		return nil, fmt.Errorf("invalid value: %w", err)
	}
	v := &Version{Subject: key.Subject, Number: key.Version, exactIndexes: value.ExactIndexes, extra: extra}
	if value.ID < 0 || v.Number < 1 || v.Subject.Name() == "" {
		return nil, errors.New("the subject, version or id is missing")
	}
	value.Type = cmp.Or(value.Type, formats.Avro)
	v.Deleted = value.Deleted
	v.Schema = &Schema{Content: value.Content, Context: v.Subject.Context(), ID: value.ID, size: len(data) + value.overhead(), contract: value.contractDigest()}
	if len(value.MD5) == len(v.GUID) {
		v.GUID = GUID(value.MD5)
	} else {
		v.GUID = v.guid()
	}
	return v, nil
}

func (m *Image) replayDeleteSubject(s Subject, r Record) error {
	if r.Value == nil {
		return nil
	}
	var value deleteSubjectValue
	if err := json.Unmarshal(r.Value, &value); err != nil {
		return fmt.Errorf("invalid value: %w", err)
	}
	for _, v := range slices.Collect(m.index.newestFirst(s, Live)) {
		if v.Number <= value.Version {
			m.index.remove(v)
			m.index.add(v.softDeleted())
		}
	}
	return nil
}

func (all *settings) replay(key recordKey, r Record) error {
	stored := all.ofType(key.Type)
	old, _ := stored.Get(key.Subject)
	if r.Value == nil {
		stored.Delete(key.Subject)
		all.bytes -= old.size
		return nil
	}
	next, err := decodeSetting(r.Value)
	if err != nil {
		return fmt.Errorf("invalid value: %w", err)
	}
	next.foreignKeys = withForeignKey(old.foreignKeys, r.Key, recordKey{Type: key.Type, Subject: key.Subject})
	stored.Set(key.Subject, next)
	all.bytes += next.size - old.size
	return nil
}

func decodeSetting(data []byte) (s setting, err error) {
	err = cmp.Or(json.Unmarshal(data, &s.settingValue), json.Unmarshal(data, &s.fields))
	s.size = int64(versionOverhead + len(data) + s.overhead() + s.fields.size())
	return s, err
}
