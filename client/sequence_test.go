package client

import "testing"

func TestSequenceAlter(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.script(map[string][]string{
			"SEQALTER s STEP 2 MAX 9 NOCYCLE": {"+OK\r\n"},
			"SEQALTER s MIN 0 CYCLE":          {"drop", "+OK\r\n"},
		})
		s := p.Sequence("s")
		if err := s.Alter(t.Context(), SequenceSettings{Step: new(int64(2)), Max: new(int64(9)), Cycle: new(false)}); err != nil {
			t.Error(err)
		}
		if err := s.Alter(t.Context(), SequenceSettings{Min: new(int64(0)), Cycle: new(true)}); !Uncertain(err) {
			t.Errorf("after a lost reply: %v", err)
		}
	})
}
