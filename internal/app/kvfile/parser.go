package kvfile

import (
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

const knownFormats = "the file must be the output of kahuna kv export, consul kv export, or etcdctl get --prefix -w json"

// objectTokensMax bounds the members of an object, and the tokens of a nested value, which the decoder remembers in order
// to find repeated names. The objects of the known formats are far smaller.
const objectTokensMax = 100

var errAfterEnd = errors.New("more follows the end of the export; move it before the end, or import each export by itself")

// parser reads the JSON of all formats as a stream. Unlike encoding/json, its decoder refuses invalid UTF-8 and
// repeated members, either of which would silently change a value.
type parser struct {
	in      *input
	decoder *jsontext.Decoder
	file    *File
}

// parse recognizes the format, and adds all records to p.file.
func (p *parser) parse() error {
	var err error
	switch p.decoder.PeekKind() {
	case '{':
		var other *object
		if other, err = p.parseObjects(); other != nil {
			return fmt.Errorf("line %d: no export begins with this object; %s", other.line, knownFormats)
		}
	case '[':
		err = p.parseArray()
	default:
		return p.refuseStart()
	}
	if err != nil {
		return err
	}
	_, err = p.decoder.ReadToken()
	switch {
	case err == io.EOF:
		return nil
	case err != nil:
		return p.explain(err)
	}
	return fmt.Errorf("line %d: %w", p.line(), errAfterEnd)
}

// refuseStart returns the error for a file that begins with neither an object nor an array.
func (p *parser) refuseStart() error {
	_, err := p.decoder.ReadToken()
	_, invalid := errors.AsType[*jsontext.SyntacticError](err)
	switch {
	case err == io.EOF:
		return errors.New("the file is empty; check the command that wrote it")
	case err != nil && !invalid:
		return err
	}
	return fmt.Errorf("line %d: this is not an export; %s, in UTF-8 and without comments", p.line(), knownFormats)
}

// parseObjects reads an export of Kahuna or a reply of etcd. If the first object begins neither, it returns that object.
func (p *parser) parseObjects() (other *object, err error) {
	first, err := p.readObject(p.parseEtcdKeys)
	switch {
	case err != nil:
		return nil, err
	case first.has("header") || first.has("kvs"):
		return nil, checkEtcdReply(first)
	case first.has(headerMember):
		p.file.Native = true
		return nil, p.parseExport(first)
	}
	return first, nil
}

// parseArray reads an export of Consul, or another one that jq --slurp has put into an array.
func (p *parser) parseArray() error {
	if err := p.expect('['); err != nil {
		return err
	}
	if p.decoder.PeekKind() == ']' {
		return p.expect(']')
	}
	first, err := p.parseObjects()
	if err != nil {
		return err
	}
	if first == nil {
		return p.readElements(func(o *object) error { return fmt.Errorf("line %d: %w", o.line, errAfterEnd) })
	}
	if err := p.addConsulKey(first); err != nil {
		return err
	}
	return p.readElements(p.addConsulKey)
}

// readElements reads the rest of an array of objects.
func (p *parser) readElements(each func(*object) error) error {
	for p.decoder.PeekKind() != ']' {
		o, err := p.readObject(nil)
		if err != nil {
			return err
		}
		if err := each(o); err != nil {
			return err
		}
	}
	return p.expect(']')
}

// readObject reads an object, and skips the content of nested values. If readKVs is not nil, it reads
// the value of the member "kvs", which can be larger than the memory.
func (p *parser) readObject(readKVs func() error) (*object, error) {
	if err := p.expect('{'); err != nil {
		return nil, err
	}
	o := &object{line: p.line()}
	for p.decoder.PeekKind() != '}' {
		if len(o.members) == objectTokensMax {
			return nil, p.errLargeObject()
		}
		name, err := p.readToken()
		if err != nil {
			return nil, err
		}
		m := member{name: name.String()}
		m.kind = p.decoder.PeekKind()
		switch {
		case m.name == "kvs" && readKVs != nil:
			err = readKVs()
		case m.kind == '{' || m.kind == '[':
			err = p.skipNested()
		default:
			m.text, err = p.readText()
		}
		if err != nil {
			return nil, err
		}
		o.members = append(o.members, m)
	}
	return o, p.expect('}')
}

// skipNested reads an object or an array.
func (p *parser) skipNested() error {
	depth := p.decoder.StackDepth()
	for range objectTokensMax {
		if _, err := p.readToken(); err != nil || p.decoder.StackDepth() == depth {
			return err
		}
	}
	return p.errLargeObject()
}

func (p *parser) errLargeObject() error {
	return fmt.Errorf("line %d: the object has more members than any of an export; %s", p.line(), knownFormats)
}

// readText reads a value that is neither an object nor an array.
func (p *parser) readText() (string, error) {
	token, err := p.readToken()
	if err != nil {
		return "", err
	}
	text := token.String()
	if p.in.converted && strings.ContainsRune(text, utf8.RuneError) && p.in.hasReplacement(p.decoder.InputOffset()) {
		return "", fmt.Errorf("line %d: the text is not valid UTF-16; export again, or save the file as UTF-8", p.line())
	}
	return text, nil
}

func (p *parser) expect(kind jsontext.Kind) error {
	token, err := p.readToken()
	if err == nil && token.Kind() != kind {
		return fmt.Errorf("line %d: found %.50q where %v belongs; %s", p.line(), token.String(), kind, knownFormats)
	}
	return err
}

// readToken reads a token that must exist.
func (p *parser) readToken() (jsontext.Token, error) {
	token, err := p.decoder.ReadToken()
	return token, p.explain(err)
}

// line returns the line of the last token.
func (p *parser) line() int64 { return p.in.lineAt(p.decoder.InputOffset()) }

// explain adds the line and advice to an error of the decoder.
func (p *parser) explain(err error) error {
	if err == nil {
		return nil
	}
	syntax, invalid := errors.AsType[*jsontext.SyntacticError](err)
	switch {
	case errors.Is(err, errLongObject):
		return fmt.Errorf("line %d: %w", p.line(), errLongObject)
	case err == io.EOF:
		return fmt.Errorf(`line %d: the file is cut off, because {%q:true} does not follow; export or copy it again`, p.line(), endMember)
	case !invalid:
		return err
	}
	line := p.in.lineAt(syntax.ByteOffset)
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("line %d: the file is cut off; export or copy it again", line)
	case p.in.atConflictMarker():
		return fmt.Errorf("line %d: this is a conflict marker; finish the merge", line)
	}
	return fmt.Errorf("line %d: invalid JSON: %.200v; correct the line, save the file as UTF-8, or export again", line, syntax.Err)
}
