package vfs

import "time"

// ModTime returns when the file was last written.
func (o *OSFile) ModTime() (time.Time, error) {
	st, err := o.f.Stat()
	if err != nil {
		return time.Time{}, err
	}
	return st.ModTime(), nil
}
