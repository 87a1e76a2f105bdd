package console

// A form of settings posts each field together with the value that it showed. Only the fields that
// differ from that are edits, so the form does not undo what others have changed since it was loaded.

const shownPrefix = "was-"

// editable is the state of a field.
type editable struct{ Value, Shown string }

// editable returns a field with what the user has typed, or else with the setting's current value.
func (r *request) editable(name, current string) editable {
	field := editable{current, current}
	if !r.isPost() || !r.Form.Has(name) {
		return field
	}
	field.Value = r.Get(name)
	if r.Form.Has(shownPrefix + name) {
		field.Shown = r.Get(shownPrefix + name)
	}
	return field
}

// edit returns the text of a field if the user has changed it. It removes any other field from the
// form, and so from its review.
func (r *request) edit(name, current string) (text string, isEdited bool) {
	text = r.typed(name)
	if r.Form.Has(name) && text != r.editable(name, current).Shown {
		return text, true
	}
	r.Form.Del(name)
	r.Form.Del(shownPrefix + name)
	return "", false
}

const (
	settingsSaved     = "Settings saved."
	settingsUnchanged = "The settings already have these values."
)
