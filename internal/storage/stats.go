package storage

// Stats are the sizes of a store's tables.
type Stats struct {
	TableBytes int64
	Tables     int
	StaleBytes int64
}

// Stats returns the current statistics.
func (s *Store) Stats() (Stats, error) { return s.stats() }

func (e *engine) stats() (Stats, error) {
	if err := e.begin(); err != nil {
		return Stats{}, err
	}
	defer e.end()
	var st Stats
	for _, level := range e.db.Levels() {
		st.TableBytes += level.Size
		st.Tables += level.NumTables
		st.StaleBytes += level.StaleDatSize
	}
	return st, nil
}

// Size returns the total size of the tables. Data that is only in memory is not counted.
func (s *Store) Size() (int64, error) {
	st, err := s.Stats()
	return st.TableBytes, err
}
