// An array, and then a failure while two jobs remain, which Nextflow must cancel.

process square {
    array 3
    memory '100 MB'
    time '5m'

    input:
    val number

    output:
    stdout

    script:
    "echo -n \$(($number * $number))"
}

// The second job never starts, so Nextflow has to ask squeue about it.
process linger {
    clusterOptions '--job-name=nf-linger --dependency=singleton'

    input:
    val number

    script:
    "sleep 600"
}

process report {
    input:
    val squares

    script:
    """
    echo ${squares.join(' ')} >$launchDir/squares
    until grep -q 'status > cmd exit' $launchDir/.nextflow.log; do sleep 1; done
    exit 3
    """
}

workflow {
    linger(Channel.of(1, 2))
    report(square(Channel.of(1, 2, 3)).toSortedList())
}
