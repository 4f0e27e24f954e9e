package kvfile

import (
	"fmt"
	"slices"
	"strings"
)

// The flags with which Consul's API marks the keys of its locks and semaphores. Only they identify such a key in the
// output of consul kv export, which has no sessions.
const (
	consulLockFlags      = 0x2ddccbc058a50c18
	consulSemaphoreFlags = 0xe0f69a2baa414de0
)

// addConsulKey adds an element of an array that consul kv import reads, such as the output of consul kv export or of
// Consul's HTTP API. Like Consul, it ignores the case of the members' names, and takes null or no value as empty.
func (p *parser) addConsulKey(o *object) error {
	if o.has("mod_revision") {
		return fmt.Errorf(`line %d: the object is a key of etcd; keep the object around its "kvs"`, o.line)
	}
	o.members = slices.DeleteFunc(o.members, func(m member) bool { return m.kind == 'n' })
	for i := range o.members {
		o.members[i].name = strings.ToLower(o.members[i].name)
	}
	if !o.has("key") {
		return fmt.Errorf(`line %d: the object has no "key", so it is not a key of Consul; %s`, o.line, knownFormats)
	}
	r := Record{Line: o.line, Type: String, Key: o.takeString("key")}
	o.key = r.Key
	if o.has("value") {
		r.Value = o.takeBase64("value")
	}
	flags := o.takeNumber("flags")
	session, _ := o.take("session")
	// Equal names from several namespaces of Consul Enterprise fail as duplicates.
	for _, name := range []string{"namespace", "partition", "createindex", "modifyindex", "lockindex"} {
		o.take(name)
	}
	if err := o.finish(); err != nil {
		return err
	}
	if session.text != "" || flags == consulLockFlags || flags == consulSemaphoreFlags {
		p.file.Leased.Add(r.Key)
		return nil
	}
	if flags != 0 {
		p.file.Flagged.Add(r.Key)
	}
	return p.file.add(r)
}
