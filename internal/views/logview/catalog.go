package logview

// Catalog implements topics.Log. It takes damaged records for lost only if no other broker can have them.
type Catalog struct{ skipsDamage }

// Catalog returns the view of that name.
func (s *Sources) Catalog() Catalog { return Catalog{skipsDamage{s.Led()}} }
