# Sourced by start.sh: adds slurmdbd and its database, without which sacct prints nothing.
mkdir database
mariadbd --no-defaults --user=root --datadir="$folder/database" --socket="$folder/database.socket" \
  --bind-address=127.0.0.1 --skip-grant-tables --innodb-flush-log-at-trx-commit=0 &>mariadbd.log &
cat >slurmdbd.conf <<END
AuthInfo=socket=$folder/munge.socket
DbdHost=localhost
PidFile=$folder/slurmdbd.pid
SlurmUser=root
StorageType=accounting_storage/mysql
StorageHost=127.0.0.1
END
chmod 600 slurmdbd.conf
cat >>slurm.conf <<END
AccountingStorageType=accounting_storage/slurmdbd
AccountingStoragePass=$folder/munge.socket
END
until [[ -S database.socket ]]; do
  kill -0 $! || { tail mariadbd.log >&2; exit 1; }
  sleep 0.3
done
disown
slurmdbd -D &>slurmdbd.log &
until sacctmgr --immediate add cluster test &>/dev/null; do
  kill -0 $! || { tail slurmdbd.log >&2; exit 1; }
  sleep 0.3
done
disown
