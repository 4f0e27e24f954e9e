package storage

// Stats are a store's figures, for operators.
type Stats struct {
	TableBytes int64
	Tables     int
	StaleBytes int64
}

// Stats are the present figures.
func (s *Store) Stats() (Stats, error) {
	if err := s.begin(); err != nil {
		return Stats{}, err
	}
	defer s.end()
	var st Stats
	for _, level := range s.db.Levels() {
		st.TableBytes += level.Size
		st.Tables += level.NumTables
		st.StaleBytes += level.StaleDatSize
	}
	return st, nil
}

// Size is how many bytes the tables have. What is in memtables only is not counted.
func (s *Store) Size() (int64, error) {
	st, err := s.Stats()
	return st.TableBytes, err
}

// Verify reads all tables and checks their checksums, index included, also of what nobody reads. Damage is a fault. It is
// for a slow round in the background: an index is otherwise checked only when the store is opened. step is called before
// each table, so that the caller can slow it down, or end it with false; nil means at full speed to the end.
func (s *Store) Verify(step func() bool) error {
	ids, err := s.tableIDs()
	if err != nil {
		return err
	}
	for id := range ids {
		if step != nil && !step() {
			return nil
		}
		if err := s.verifyOne(id); err != nil {
			return err
		}
	}
	return nil
}

// verifyOne checks one table, which a compaction may have removed since it was listed.
func (s *Store) verifyOne(id uint64) error {
	_, damage := verifyTable(s.dir, id)
	ids, err := s.tableIDs()
	if err != nil || damage == nil {
		return err
	}
	if _, there := ids[id]; there {
		return s.faults.raise(damage)
	}
	return nil
}

func (s *Store) tableIDs() (map[uint64]struct{}, error) {
	if err := s.begin(); err != nil {
		return nil, err
	}
	defer s.end()
	ids := make(map[uint64]struct{})
	for _, t := range s.db.Tables() {
		ids[t.ID] = struct{}{}
	}
	return ids, nil
}
