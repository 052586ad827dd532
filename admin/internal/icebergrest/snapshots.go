package icebergrest

import "encoding/json"

// withReferencedSnapshots removes the snapshots that no branch or tag names from table metadata. The snapshot log stays: Java loads the
// other snapshots when it needs them, but keeps the rest of the first response.
func withReferencedSnapshots(metadata []byte) ([]byte, error) {
	type named struct {
		ID int64 `json:"snapshot-id"`
	}
	var table struct {
		Refs      map[string]named  `json:"refs"`
		Current   int64             `json:"current-snapshot-id"`
		Snapshots []json.RawMessage `json:"snapshots"`
	}
	var fields map[string]json.RawMessage
	for _, target := range []any{&table, &fields} {
		if err := json.Unmarshal(metadata, target); err != nil {
			return nil, err
		}
	}
	referenced := map[int64]bool{table.Current: true}
	for _, ref := range table.Refs {
		referenced[ref.ID] = true
	}
	kept := []json.RawMessage{}
	for _, text := range table.Snapshots {
		var snapshot named
		if err := json.Unmarshal(text, &snapshot); err != nil {
			return nil, err
		}
		if referenced[snapshot.ID] {
			kept = append(kept, text)
		}
	}
	var err error
	if fields["snapshots"], err = json.Marshal(kept); err != nil {
		return nil, err
	}
	return json.Marshal(fields)
}
