\set job `echo $JOB`
SELECT n + slow(:job) AS n FROM counter \gset
CALL store(:job, :n + 1);
