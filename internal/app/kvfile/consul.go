package kvfile

import "fmt"

// addConsulKey adds an element of the array that consul kv export writes.
func (p *parser) addConsulKey(o *object) error {
	// Only the flags distinguish it from an element of etcd's "kvs", whose key is in base64.
	if !o.has("flags") {
		return fmt.Errorf(`line %d: the object has no "flags", so it is not a key of Consul; %s`, o.line, knownFormats)
	}
	r := Record{Line: o.line, Type: String, Key: o.takeString("key")}
	o.key = r.Key
	r.Value = o.takeBase64("value")
	if o.takeNonzero("flags") {
		p.file.Flagged.Add(r.Key)
	}
	// Consul Enterprise adds these. Equal names from several namespaces fail as duplicates.
	o.take("namespace")
	o.take("partition")
	if err := o.finish(); err != nil {
		return err
	}
	return p.file.add(r)
}
