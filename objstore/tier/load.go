package tier

import (
	"fmt"
	"slices"
)

// LoadManifest reads and decodes the manifest below a LogPrefix. read returns a whole object by its name below the cluster's prefix.
func LoadManifest(read func(name string) ([]byte, error), prefix string) (*Manifest, error) {
	data, err := read(prefix + ManifestName)
	if err != nil {
		return nil, err
	}
	return DecodeManifest(data)
}

// LoadObjects returns the manifest's objects in offset order, including those in its pages. read is as for LoadManifest.
func (m *Manifest) LoadObjects(read func(name string) ([]byte, error)) ([]Object, error) {
	objects := slices.Clone(m.Old)
	for i := range m.Pages {
		data, err := read(LogPrefix(m.Log) + m.Pages[i].Name.String())
		if err != nil {
			return nil, err
		}
		page, err := DecodePage(data, &m.Pages[i])
		if err != nil {
			return nil, fmt.Errorf("page %s: %w", m.Pages[i].Name, err)
		}
		objects = append(objects, page.Objects...)
	}
	return append(objects, m.Objects...), nil
}
