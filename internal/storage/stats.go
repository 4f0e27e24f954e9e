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
