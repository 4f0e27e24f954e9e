package op

import "kahuna/internal/base/codec"

const KindPipeline Kind = 79

func init() {
	register[Pipeline](Info{Flags: Deletes | Unsampled})
}

// PipelineOpsMax limits the commands of a pipeline that commit together.
const PipelineOpsMax = 512

// Pipeline, as the last operation of a Prepare, marks the others as separate commands
// of a pipeline. They commit atomically, but each writes its own versions and revisions at its own
// timestamp: the last command of the pipeline at the commit timestamp C, the one before it at C-1,
// and so on. The Part that proposes C has taken all these timestamps.
//
// Result: TS is the timestamp at which the first operation has run, and the others follow
// it. A read of a version that the same Prepare wrote reports such a timestamp.
type Pipeline struct {
	write
	Name Name // any key of the part, by which the operation is routed
	// Behind has, for each other operation, the number of commands that follow it in all partitions.
	Behind []uint32
}

func (*Pipeline) Kind() Kind     { return KindPipeline }
func (o *Pipeline) Target() Name { return o.Name }
func (o *Pipeline) size() int    { return headBytes + nameSize(o.Name) + 5*len(o.Behind) }

// Behind returns Pipeline.Behind if the Multi ends with a valid Pipeline, and nil otherwise.
func (o *Multi) Behind() []uint32 {
	if len(o.Ops) < 2 {
		return nil
	}
	p, ok := o.Ops[len(o.Ops)-1].(*Pipeline)
	if !ok || len(p.Behind) != len(o.Ops)-1 {
		return nil
	}
	above := uint32(PipelineOpsMax)
	for _, n := range p.Behind {
		if n >= above {
			return nil
		}
		above = n
	}
	return p.Behind
}

// PipelinedWrite is the version that one command of a pipeline writes. Its Name is empty.
type PipelinedWrite struct {
	Write
	Behind uint32
	Amend  bool // the value replaces that of the current version
}

// EncodePipelinedWrites encodes the writes of a pipeline to one name.
func EncodePipelinedWrites(writes []PipelinedWrite) []byte {
	bytes := 0
	for i := range writes {
		bytes += headBytes + len(writes[i].Value)
	}
	return codec.Append(make([]byte, 0, bytes), &writes)
}

// DecodePipelinedWrites decodes the result of EncodePipelinedWrites. The writes alias b.
func DecodePipelinedWrites(b []byte) (writes []PipelinedWrite, err error) {
	return codec.Decode[[]PipelinedWrite](b)
}
