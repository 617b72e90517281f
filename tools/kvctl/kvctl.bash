# Completion of kvctl for bash. kvctl prints the choices. If it has none, bash completes the name of a file.

_kvctl() {
    local words

    # COMP_WORDS would split an address at its colon.
    read -ra words <<<"${COMP_LINE:0:COMP_POINT}"
    [[ ${COMP_LINE:COMP_POINT-1:1} != ' ' ]] || words+=('')
    mapfile -t COMPREPLY < <("${1/#\~/$HOME}" --complete "${words[@]:1}" 2>/dev/null)
}

complete -o default -F _kvctl kvctl
