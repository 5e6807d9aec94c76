# shellcheck shell=bash
# Runs named steps, and summarizes what passed, failed or was skipped. `.ci/nightly` defines the steps.
#
#   step NAME GROUP DESCRIPTION    declares the step whose function is `step_NAME`, with underscores for hyphens;
#                                  GROUP is `release`, or `nightly` for a step that only the whole run has
#   main ARGUMENT...               parses the command line, runs the steps, and exits
#
# A step's function runs in a subshell, and ends at its first unexpected error. Each `check` in it is one result, and the
# step goes on after it has failed. A step that sweeps must end with `require_of_each_sweep` or `require_of_all_sweeps`.

# The exit codes with which a program says that this host lacks a tool, or root.
readonly UNAVAILABLE=69 NO_PERMISSION=77
# The exit code of a sweep whose time is up, without a failure.
readonly BUDGET_USED_UP=7
# How tests and trials that exit with 0 say that they have left out a part.
readonly SKIP_PATTERN='(^|\.\.\. )skipped [^ ]+: |WARNING: .* NOT (run|tried)'

OUT=${OUT:-target/failures}
# Each day has a million seeds of its own.
SEED=${SEED:-$(date -u +%Y%m%d)000000}
step_names=()
declare -A step_group step_description
is_long=false

step() {
    step_names+=("$1")
    step_group[$1]=$2
    step_description[$1]=$3
}

# ---- For the functions of steps ----

# Prints the first value in a run with the short budgets, and the second in one with the long budgets.
short_or_long() {
    if $is_long; then echo "$2"; else echo "$1"; fi
}

# Ends the step as skipped.
skip() { # REASON
    record skipped 0 "$1"
    exit 0
}

record() { # RESULT RUNS TEXT
    printf '%s\t%s\t%s\n' "$@" >>"$results"
}

# Runs a command, and records its result. Its number of runs is that of its tests, seeds or planted bugs, or else one.
check() { # COMMAND...
    local output=$scratch/output code runs omitted
    echo "nightly: $*"
    set +e
    (set -e && "$@") 2>&1 | tee "$output"
    code=${PIPESTATUS[0]}
    set -e

    runs=$(count_runs "$output")
    omitted=$(grep -Em1 "$SKIP_PATTERN" "$output" || true)
    if [ "$code" -eq "$UNAVAILABLE" ] || [ "$code" -eq "$NO_PERMISSION" ]; then
        record skipped 0 "$*: $(tail -n 1 "$output")"
    elif [ "$code" -ne 0 ]; then
        record failed "$runs" "exit code $code: $*"
        grep '^again: ' "$output" | while read -r line; do record note 0 "$line"; done || true
    elif [ "$runs" -eq 0 ]; then
        record failed 0 "nothing was run: $*"
    elif [ -n "$omitted" ]; then
        record skipped "$runs" "$*: $omitted"
    else
        record passed "$runs" "$*"
    fi
}

count_runs() { # OUTPUT
    awk '/^test result:/ { runs += $4 + $6; is_counted = 1 }
         /^[0-9]+ runs, / { runs += $1; is_counted = 1 }
         /^[^ ]+ +(found|NOT FOUND): / { runs += 1; is_counted = 1 }
         /^[0-9]+ passed, [0-9]+ failed$/ { runs = $1 + $3; is_counted = 1 }
         END { print is_counted ? runs : 1 }' "$1"
}

# Runs a command that must end with this exit code.
exits_with() { # CODE COMMAND...
    local code=0
    "${@:2}" || code=$?
    [ "$code" -eq "$1" ]
}

# Prints the time budget of a step in milliseconds. BUDGET replaces it.
budget_ms() { # SHORT_SECONDS LONG_SECONDS
    echo $((${BUDGET:-$(short_or_long "$1" "$2")} * 1000))
}

# Sweeps scenarios from the first seed of the day, each for an equal share of the budget.
sweep() { # SIMULATOR LEVEL BUDGET_MS SCENARIO...
    local simulator=$1 level=$2 share_ms=$(($3 / ($# - 3))) scenario
    for scenario in "${@:4}"; do
        check sweep_for "$simulator" "$scenario" "$share_ms" --level "$level" --out "$OUT"
        # A failing sweep also prints the counters of its first failure, after its own.
        printf '%s\t%s\t%s\n' "$scenario" "$(count_runs "$scratch/output")" \
            "$(sed -n '/^seen: /{s///p;q}' "$scratch/output")" >>"$sweeps"
    done
}

# Fails the step unless each of its sweeps has reached these totals. A workload that does nothing violates nothing.
#
# A counter is one of the line `seen:`. A budget does not fix the number of seeds, so a minimum is given for 100 runs,
# and is scaled and rounded down.
require_of_each_sweep() { # COUNTER=MINIMUM...
    local line
    while IFS= read -r line; do
        require_totals "${line%%$'\t'*}" "$@" <<<"$line"
    done <"$sweeps"
}

# The same for the sum of all sweeps of the step, whose scenarios may have different workloads.
require_of_all_sweeps() { # COUNTER=MINIMUM...
    require_totals "the sweeps" "$@" <"$sweeps"
}

# Adds up the sweeps on stdin, and records a failure for each counter that is below its minimum.
require_totals() { # SUBJECT COUNTER=MINIMUM...
    local swept requirement runs total needed
    swept=$(cat)
    : >"$sweeps.required"
    for requirement in "${@:2}"; do
        read -r runs total < <(sum_counter "${requirement%=*}" <<<"$swept")
        needed=$((${requirement##*=} * runs / 100))
        if [ "$total" -lt "$needed" ]; then
            record failed 0 "too little activity in $1: '${requirement%=*}' is $total in $runs runs, and must be at least $needed"
        fi
    done
}

# Prints the number of runs of the sweeps on stdin, and their total of a counter.
sum_counter() { # COUNTER
    awk -F '\t' -v wanted="$1" '
        { runs += $2; count = split($3, counters, ", ") }
        { for (i = 1; i <= count; i++) if (counters[i] ~ "^" wanted " [0-9]+$") total += substr(counters[i], length(wanted) + 2) }
        END { printf "%.0f %.0f\n", runs, total }'
}

sweep_for() { # SIMULATOR SCENARIO BUDGET_MS OPTION...
    local code=0
    # A sweep starts no seed after its budget, so it needs a moment for the first ones.
    "$1" sweep "$2" --seeds "$SEED..$((SEED + 1000000))" --budget "$(($3 > 100 ? $3 : 100))ms" -j 2 "${@:4}" || code=$?
    [ "$code" -eq "$BUDGET_USED_UP" ] || return "$code"
}

# ---- Running steps ----

list_steps() {
    local name
    for name in "${step_names[@]}"; do
        printf '%-20s %-8s %s\n' "$name" "${step_group[$name]}" "${step_description[$name]}"
    done
}

usage_error() {
    echo "nightly: $1" >&2
    exit 64
}

# Runs a step, and appends its lines to the summary. Sets `step_result`.
run_step() { # NAME
    local name=$1 began=$SECONDS code runs
    results=$scratch/$name
    # A line for each sweep: its scenario, its number of runs and its counters.
    sweeps=$scratch/$name.sweeps
    : >"$results"
    echo "nightly: --- $name"
    set +e
    (set -e && "step_${name//-/_}")
    code=$?
    set -e

    if [ "$code" -ne 0 ]; then
        record failed 0 "its preparation ended with exit code $code"
    elif [ ! -s "$results" ]; then
        record failed 0 "it checked nothing"
    elif [ -e "$sweeps" ] && [ ! -e "$sweeps.required" ]; then
        record failed 0 "it requires no activity of its sweeps"
    fi
    if grep -q '^failed' "$results"; then
        step_result=failed
    elif grep -q '^skipped' "$results"; then
        step_result=skipped
    else
        step_result=passed
    fi

    runs=$(awk -F '\t' '{ runs += $2 } END { print runs + 0 }' "$results")
    printf '%-20s %-8s %7d %8d\n' "$name" "$step_result" "$runs" $((SECONDS - began)) | tee -a "$scratch/summary"
    awk -F '\t' '$1 != "passed" { print "    " ($1 == "note" ? "" : $1 ": ") $3 }' "$results" >>"$scratch/summary"
    if [ "$step_result" = failed ]; then
        echo "    to repeat the step: SEED=$SEED $0 $(short_or_long "" "--long ")$name" >>"$scratch/summary"
    fi
}

# Sets `selected`, `is_long` and `is_release` from the command line.
select_steps() { # ARGUMENT...
    local argument name names=()
    is_release=false
    for argument in "$@"; do
        case $argument in
            --list) list_steps && exit 0 ;;
            -h | --help) sed -n '2,/^set/s/^# \?//p' "$0" && exit 0 ;;
            --long) is_long=true ;;
            release) is_release=true ;;
            *)
                [[ " ${step_names[*]} " == *" $argument "* ]] || usage_error "there is no step '$argument'; see $0 --list"
                names+=("$argument")
                ;;
        esac
    done
    if [ ${#names[@]} -eq 0 ] && ! $is_release; then
        is_long=true
        names=("${step_names[@]}")
    fi

    selected=()
    for name in "${step_names[@]}"; do
        if [[ " ${names[*]} " == *" $name "* ]] || { $is_release && [ "${step_group[$name]}" = release ]; }; then
            selected+=("$name")
        fi
    done
}

main() {
    local name
    local -A steps_with=([passed]=0 [failed]=0 [skipped]=0)
    [[ $SEED =~ ^(0|[1-9][0-9]{0,16})$ ]] || usage_error "SEED must be a number of at most 17 digits, without a leading zero"
    [[ ${BUDGET:-0} =~ ^(0|[1-9][0-9]{0,6})$ ]] || usage_error "BUDGET must be a number of seconds, without a leading zero"
    select_steps "$@"
    scratch=$(mktemp -d)
    trap 'rm -rf "$scratch"' EXIT

    for name in "${selected[@]}"; do
        run_step "$name"
        steps_with[$step_result]=$((steps_with[$step_result] + 1))
    done

    printf '\n%-20s %-8s %7s %8s\n' STEP RESULT RUNS SECONDS
    cat "$scratch/summary"
    echo "nightly: ${steps_with[passed]} passed, ${steps_with[failed]} failed, ${steps_with[skipped]} skipped" \
        "in $SECONDS s, from seed $SEED"
    [ "${steps_with[failed]}" -eq 0 ] || exit 1
    if $is_release && [ "${steps_with[skipped]}" -ne 0 ]; then
        echo "nightly: a release needs every step, so a skipped one fails it"
        exit 1
    fi
}
