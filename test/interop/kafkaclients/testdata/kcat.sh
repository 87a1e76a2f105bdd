# Drives kcat with default settings. See client in ../clients_test.go.
kcat=(kcat -b "$2" -K '\t')
case $1 in
produce) exec "${kcat[@]}" -P -t "$3" -X "compression.codec=$4" "${@:5}" ;;
consume) exec "${kcat[@]}" -G "$4" -c "$5" -X auto.offset.reset=earliest "${@:6}" "$3" ;;
transact) exec "${kcat[@]}" -P -t "$3" -X "transactional.id=$3" ;;
esac
