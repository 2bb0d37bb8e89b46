// An array, and then a failure while another job runs, which Nextflow must cancel.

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

process linger {
    script:
    "touch $launchDir/lingers; sleep 600"
}

process report {
    input:
    val squares

    script:
    """
    echo ${squares.join(' ')} >$launchDir/squares
    until [ -e $launchDir/lingers ]; do sleep 1; done
    exit 3
    """
}

workflow {
    linger()
    report(square(Channel.of(1, 2, 3)).toSortedList())
}
